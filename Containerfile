# An image with the package that `just dist` has built:
#
#     docker build -f Containerfile -t etcd-tui target/dist
ARG BASE=debian:12-slim

FROM $BASE AS package
COPY SHA256SUMS *.deb /dist/
WORKDIR /dist
# The directory may also have earlier versions, which SHA256SUMS does not list.
RUN grep "_$(dpkg --print-architecture).deb" SHA256SUMS >chosen \
    && sha256sum --check chosen \
    && dpkg-deb --extract "$(cut -d' ' -f3 chosen)" /package

FROM $BASE
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates tini tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 etcd-tui \
    && useradd --uid 10001 --gid 10001 --home-dir /data etcd-tui \
    && install -d -o 10001 -g 10001 /data
COPY --from=package /package/usr /usr
# Kubernetes can verify runAsNonRoot only for a number.
USER 10001:10001
ENV HOME=/data
WORKDIR /data
# The first process of a container ignores signals that it does not handle, and inherits all orphans.
ENTRYPOINT ["tini", "--", "etcd-tui"]
CMD ["--help"]
