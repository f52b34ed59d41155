// Usage: java -Dfile.encoding=UTF-8 Example.java [URL]. Needs JDK 17.
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.net.*;
import java.net.http.*;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.*;
import java.util.regex.Pattern;

public class Example {
  // The default version sends "Upgrade: h2c", which a node rejects with an empty 400.
  static final HttpClient http =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  static String url;

  public static void main(String[] args) throws Exception {
    url = args.length > 0 ? args[0] : "http://127.0.0.1:4512";
    var prefix = encode("java demo/");
    var keys = "/v1/kv/" + prefix;

    // Put and get.
    var first = fields(call("PUT", keys + "a", "Grüße").body(), "versionstamp").get(0);
    var read = call("GET", keys + "a", "");
    System.out.println("get: " + read.body());

    // Compare-and-set. The second attempt has a stale ETag.
    var etag = read.headers().firstValue("ETag").orElseThrow();
    for (var value : List.of("one", "stale")) {
      System.out.println("cas: " + call("PUT", keys + "a", value, "If-Match", etag).statusCode());
    }

    // Paging.
    call("PUT", keys + "b", "two");
    call("PUT", keys + "c", "three");
    for (var next = ""; next != null; ) {
      var page = call("GET", "/v1/kv?limit=2&prefix=" + prefix + next, "").body();
      System.out.println("page: " + String.join(" ", fields(page, "value")));
      var cursor = fields(page, "cursor");
      next = cursor.isEmpty() ? null : "&cursor=" + encode(cursor.get(0));
    }

    // Watch, starting after the first write.
    watch("/v1/watch?prefix=" + prefix, first, 3);

    // Lock: acquire, fail to acquire again, renew, release.
    var lock = "/v1/kv/lock/java";
    var lease = lock + "?ttl=30s";
    HttpResponse<String> held;
    while ((held = call("PUT", lease, "me", "If-None-Match", "*")).statusCode() == 412) {
      Thread.sleep(500);
    }
    System.out.println("lock: " + call("PUT", lease, "rival", "If-None-Match", "*").statusCode());
    held = call("PUT", lease, "me", ifUnchanged(held));
    if (held.statusCode() == 412) throw new IllegalStateException("The lock was lost");
    System.out.println("unlock: " + call("DELETE", lock, "", ifUnchanged(held)).statusCode());
  }

  /** Prints the writes after a versionstamp, and reconnects when the stream ends. */
  static void watch(String path, String lastId, int count) throws InterruptedException {
    for (; ; Thread.sleep(500)) {
      try {
        var response = http.send(request(path, "Last-Event-ID", lastId).build(), BodyHandlers.ofLines());
        try (var lines = response.body()) {
          int status = response.statusCode();
          if (status >= 500 || status == 429) continue;
          if (status != 200) throw new IllegalStateException(lines.toList().toString());
          var event = new HashMap<String, String>();
          for (var line : (Iterable<String>) lines::iterator) {
            var parts = line.split(": ", 2);
            if (parts.length == 2) event.put(parts[0], parts[1]);
            if (!line.isEmpty()) continue;
            if ("reset".equals(event.get("event"))) throw new IllegalStateException("List again");
            if ("set".equals(event.get("event"))) {
              System.out.println("watch: " + fields(event.get("data"), "value").get(0));
              if (--count == 0) return;
            }
            lastId = event.getOrDefault("id", lastId);
            event.clear();
          }
        }
      } catch (IOException | UncheckedIOException error) {
        System.err.println("Reconnecting after " + error);
      }
    }
  }

  /** Sends a request. Throws for any error except a failed condition. */
  static HttpResponse<String> call(String method, String path, String text, String... headers)
      throws IOException, InterruptedException {
    var request = request(path, headers).header("Content-Type", "text/plain");
    request.method(method, BodyPublishers.ofString(text));
    var response = http.send(request.build(), BodyHandlers.ofString());
    if (response.statusCode() == 200 || response.statusCode() == 412) return response;
    throw new IOException(response.statusCode() + " " + response.body());
  }

  static HttpRequest.Builder request(String path, String... headers) {
    var request = HttpRequest.newBuilder(URI.create(url + path)).timeout(Duration.ofSeconds(30));
    var token = System.getenv().getOrDefault("ANKYLO_TOKEN", "");
    if (!token.isEmpty()) request.header("Authorization", "Bearer " + token);
    return headers.length == 0 ? request : request.headers(headers);
  }

  static String[] ifUnchanged(HttpResponse<String> write) {
    return new String[] {"If-Match", '"' + fields(write.body(), "versionstamp").get(0) + '"'};
  }

  /** URLEncoder writes a space as a plus sign, which is literal in a path. */
  static String encode(String text) {
    return URLEncoder.encode(text, UTF_8).replace("+", "%20");
  }

  /** Finds string fields without escapes. Use a JSON library in an application. */
  static List<String> fields(String json, String name) {
    return Pattern.compile('"' + name + "\":\"([^\"]*)\"").matcher(json).results()
        .map(match -> match.group(1)).toList();
  }
}
