# syntax=docker/dockerfile:1
# The image for all daemons and pods. It contains only one static program and CA certificates.
#
#   docker build -f daemons/deploy/Dockerfile --build-arg SOURCE_COMMIT="$(git rev-parse HEAD)" -t quorate .
#
# It needs BuildKit, for Dockerfile.dockerignore and for the caches. Not tested: this file, and the program
# linked with musl and its allocator. The tests use an image of the same structure with the program linked
# with glibc (tests/kubernetes/image).

FROM rust:1.95-alpine AS build
# A C compiler for ring and SQLite; protoc with its standard types for etcd's client. Alpine has one version
# of each.
# hadolint ignore=DL3018
RUN apk add --no-cache build-base ca-certificates protobuf protobuf-dev
WORKDIR /src
COPY . .
# The commit for `quorate --version`. The build context has no .git.
ARG SOURCE_COMMIT
# The target is musl, which is linked statically.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --package quorate --features engines,compiler && \
    install -D -m 755 target/release/quorate /image/usr/bin/quorate && \
    strip /image/usr/bin/quorate
# A dynamically linked program would not start in an empty image, so the build fails for one.
RUN readelf --program-headers /image/usr/bin/quorate >/tmp/headers && \
    if grep INTERP /tmp/headers; then echo 'not static' >&2; exit 1; fi
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt && \
    echo 'quorate:x:65532:65532:quorate:/var/lib/quorate:/nonexistent' >/image/etc/passwd && \
    echo 'quorate:x:65532:' >/image/etc/group && \
    install -d -m 700 -o 65532 -g 65532 /image/var/lib/quorate

FROM scratch
COPY --from=build /image/ /
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
# A numeric user, so that Kubernetes can check that it is not root. The program writes only to the data
# folder, /var/lib/quorate, which pods mount; the root file system can be read-only.
USER 65532:65532
EXPOSE 7400
ENTRYPOINT ["/usr/bin/quorate"]
