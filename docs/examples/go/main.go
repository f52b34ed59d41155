// Usage: go run . [URL,URL...]
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const prefix = "go demo/"

type entry struct{ Key, Value, Versionstamp string }

var client *Client

func main() {
	urls := "http://127.0.0.1:4512"
	if len(os.Args) > 1 {
		urls = os.Args[1]
	}
	client = must(NewClient(urls))
	keys := "/v1/kv/" + url.PathEscape(prefix)

	// Put and get.
	first := decode[entry](call("PUT", keys+"a", "Grüße"))
	read := call("GET", keys+"a", "")
	fmt.Printf("get: %s\n", read.Body)

	// Compare-and-set. The second attempt has a stale ETag.
	etag := read.Header.Get("ETag")
	for _, value := range []string{"one", "stale"} {
		fmt.Println("cas:", call("PUT", keys+"a", value, "If-Match", etag).Status)
	}

	// Paging.
	call("PUT", keys+"b", "two")
	call("PUT", keys+"c", "three")
	for query := (url.Values{"prefix": {prefix}, "limit": {"2"}}); ; {
		// Encode writes a space as a plus sign, but %20 is unambiguous.
		page := decode[struct {
			Entries []entry
			Cursor  string
		}](call("GET", "/v1/kv?"+strings.ReplaceAll(query.Encode(), "+", "%20"), ""))
		var values []string
		for _, found := range page.Entries {
			values = append(values, found.Value)
		}
		fmt.Println("page:", strings.Join(values, " "))
		if page.Cursor == "" {
			break
		}
		query.Set("cursor", page.Cursor)
	}

	// Watch, starting after the first write.
	watch(first.Versionstamp, func(change entry) bool {
		fmt.Println("watch:", change.Value)
		return change.Key != prefix+"c"
	})

	// Lock: acquire, fail to acquire again, renew, release.
	lock := "/v1/kv/lock/go"
	tagOf := func(response *Response) string { return `"` + decode[entry](response).Versionstamp + `"` }
	held := tagOf(call("PUT", lock+"?ttl=30s", "me", "If-None-Match", "*"))
	fmt.Println("lock:", call("PUT", lock+"?ttl=30s", "rival", "If-None-Match", "*").Status)
	held = tagOf(call("PUT", lock+"?ttl=30s", "me", "If-Match", held))
	fmt.Println("unlock:", call("DELETE", lock, "", "If-Match", held).Status)
}

// call retries for up to 30 seconds. It ends the program after any failure but a failed condition.
func call(method, path, body string, condition ...string) *Response {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	header := http.Header{"Content-Type": {"text/plain"}}
	if len(condition) == 2 {
		header.Set(condition[0], condition[1])
	}
	response := must(client.Do(ctx, Request{Method: method, Path: path, Body: body, Header: header}))
	if response.Status >= 400 && response.Status != http.StatusPreconditionFailed {
		log.Fatalf("%s %s: %s", method, path, response.Body)
	}
	return response
}

// watch passes each write to handle until that returns false. It resumes after the last complete commit.
func watch(last string, handle func(entry) bool) {
	path := "/v1/watch?prefix=" + url.PathEscape(prefix)
	for failureCount := 0; failureCount < 10; failureCount++ {
		// A healthy node sends a progress event every five seconds.
		stream, err := client.Stream(context.Background(), path, http.Header{"Last-Event-Id": {last}}, 10*time.Second)
		if err != nil {
			log.Print(err)
			time.Sleep(time.Second)
			continue
		}
		failureCount = 0
		lines := bufio.NewScanner(stream)
		lines.Buffer(nil, 16<<20)
		var commit []entry
		for event := map[string]string{}; lines.Scan(); {
			if name, text, ok := strings.Cut(lines.Text(), ": "); ok {
				event[name] = text
			}
			if lines.Text() != "" {
				continue
			}
			switch event["event"] {
			case "reset":
				log.Fatal("List again: ", event["data"])
			case "set":
				commit = append(commit, decode[entry](&Response{Body: []byte(event["data"])}))
			}
			if id, ok := event["id"]; ok {
				for _, change := range commit {
					if !handle(change) {
						stream.Close()
						return
					}
				}
				last, commit = id, nil
			}
			clear(event)
		}
		stream.Close()
	}
	log.Fatal("Cannot watch ", prefix)
}

func decode[Value any](response *Response) (value Value) {
	if err := json.Unmarshal(response.Body, &value); err != nil {
		log.Fatal(err)
	}
	return value
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
