#!/bin/sh
# Stands in for git, npm, docker, helm and gh in release_test.ts, and keeps what is published in the current directory.
# A call that starts with $FAIL has no effect. One that starts with $LOSE takes effect, and then fails.
call="${0##*/} $*"
echo "$call" >>calls
fail() { echo "$1" >&2; exit 1; }
once() { [ ! -e "$1" ] || fail "$1 exists"; echo "$2" >"$1"; }
show() { [ -e "$1" ] || fail "$2"; while read -r line; do echo "$line"; done <"$1"; }

case $call in
  "${FAIL:-none}"*) fail "${ERROR:-service unavailable}" ;;
  "git rev-parse "*) echo abc123 ;;
  "git status "*) echo "${CHANGES:-}" ;;
  "git tag --points-at HEAD") echo "${TAGS-v1.2.3}" ;;
  "npm view "*) show "npm_${2%@*}" "npm error code E404" ;;
  "npm publish "*) once "npm_${2##*/}" "$INTEGRITY" ;;
  "docker version "*) echo amd64 ;;
  "docker buildx inspect") echo "Platforms: ${PLATFORMS:-linux/amd64, linux/arm64}" ;;
  "docker build "* | "docker push "*) ;;
  "docker run "*--version) echo "${IMAGE_VERSION:-1.2.3}" ;;
  "docker run "*serve)
    [ -z "${NEVER_READY:-}" ] || exit 0
    trap 'exit "${STOP_CODE:-0}"' TERM
    echo "ready http://127.0.0.1:4512"
    while kill -0 "$PPID"; do /bin/sleep 0.01; done ;;
  "docker buildx imagetools inspect "*) show image "ERROR: $4: not found" ;;
  "docker buildx imagetools create "*) shift 4; once image "$*" ;;
  "helm push "*) echo "$2 $3" >chart ;;
  "gh release view "*isDraft) show release "release not found" ;;
  "gh release view "*) [ ! -e assets ] || show assets ;;
  "gh release create "*--draft*) once release '{"isDraft":true}' ;;
  "gh release upload "*)
    shift 3
    if [ "$1" = --clobber ]; then shift; : >assets; fi
    for path; do echo "${path##*/}" >>assets; done ;;
  "gh release edit "*--draft=false) echo '{"isDraft":false}' >release ;;
  *) fail "unexpected call: $call" ;;
esac
case $call in "${LOSE:-none}"*) fail "service unavailable" ;; esac
