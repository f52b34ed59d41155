# The Ankylo image. Build it from the repository root:
#
#   docker build -t ankylo -f deploy/Dockerfile .
#
# /data is the data directory, /etc/ankylo holds tokens, the cluster secret and certificates, and /backup can
# hold an archive. Commands that read an archive also need /tmp. Everything else can be read-only:
# run it with --read-only --tmpfs /tmp.
FROM denoland/deno:2.9.11

# These replace the labels of the base image. A release adds its version, revision and repository.
LABEL org.opencontainers.image.title="Ankylo" \
  org.opencontainers.image.description="A distributed key-value database with an HTTP API" \
  org.opencontainers.image.licenses="MIT"

WORKDIR /ankylo
COPY . .
# `ankylo` runs the bundle in lib/. The source and its packages remain for containers that run Deno directly.
# Two warm-up runs fill the code cache, which a read-only container cannot write.
ENV DENO_NO_UPDATE_CHECK=1
RUN sh deploy/cache.sh \
  && deno eval --no-config 'await (await import("./deploy/npm/build.ts")).buildProgram(".")' \
  && rm -r "${DENO_DIR:?}/dl" \
  && deno run --no-prompt --allow-read=deno.lock deploy/sbom.ts > sbom.cdx.json \
  && install -m 755 deploy/ankylo /usr/local/bin/ankylo \
  && install -d -o 1993 -g 1993 -m 700 /data /backup /etc/ankylo \
  && for run in 1 2; do \
    ankylo serve --print-config > /dev/null && ankylo completions bash > /dev/null || exit 1; \
  done

# The base image's `deno` user. The ID is numeric so that Kubernetes can enforce runAsNonRoot.
USER 1993:1993
ENV ANKYLO_DATA_DIR=/data
VOLUME /data
EXPOSE 4512 4513

# The check sends no secret, so it accepts a certificate that is not valid for 127.0.0.1. Override it for
# another port, or if TLS is set up without ANKYLO_TLS_CERT.
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 \
  CMD ["deno", "eval", "--unsafely-ignore-certificate-errors", "Deno.env.set('NO_PROXY', '127.0.0.1'); const scheme = Deno.env.get('ANKYLO_TLS_CERT') ? 'https' : 'http'; Deno.exit((await fetch(scheme + '://127.0.0.1:4512/readyz/replicas')).ok ? 0 : 1)"]

# `ankylo` execs the node, so that SIGTERM and SIGHUP reach it.
ENTRYPOINT ["ankylo"]
CMD ["serve"]
