# A node of Ankylo. Build it in the root of the repository:
#
#   docker build -t ankylo -f deploy/Dockerfile .
#
# /data is the data folder, /etc/ankylo has tokens, the cluster secret and certificates, and /backup is
# there for an archive. Verbs that read an archive also need /tmp. The rest may be read-only:
# run it with --read-only --tmpfs /tmp.
FROM denoland/deno:2.9.6

WORKDIR /ankylo
COPY . .
# All packages are fetched now, so that a start needs no network, and those of the tests stay away. Each
# thread is an entry of its own. Two first runs leave compiled code, which a read-only container cannot keep.
ENV DENO_UNSTABLE_NPM_LAZY_CACHING=1 DENO_NO_UPDATE_CHECK=1
RUN deno cache --frozen server/main.ts storage/compaction/thread_worker.ts \
    server/threads/front_worker.ts server/threads/data_worker.ts \
  && deno run --no-prompt --allow-read=deno.lock deploy/sbom.ts > sbom.cdx.json \
  && install -m 755 deploy/ankylo /usr/local/bin/ankylo \
  && install -d -o 1993 -g 1993 -m 700 /data /backup /etc/ankylo \
  && ankylo --version && ankylo --version

# The user `deno` of the base image, as a number: Kubernetes can tell then that it is not root.
USER 1993:1993
ENV ANKYLO_DATA_DIR=/data
VOLUME /data
EXPOSE 4512 4513

# With TLS, replace it: the certificate is not made for 127.0.0.1.
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 \
  CMD ["deno", "eval", "Deno.exit((await fetch('http://127.0.0.1:4512/readyz')).ok ? 0 : 1)"]

# `ankylo` becomes the process of the node, so that SIGTERM and SIGHUP reach it.
ENTRYPOINT ["ankylo"]
CMD ["serve"]
