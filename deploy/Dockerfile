# From the root of the repository: docker build -f deploy/Dockerfile -t kotoba-cluster:0.3.0 .
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN CARGO_PROFILE_RELEASE_DEBUG=false cargo install --locked --features hnsw --path . --root /built

FROM debian:bookworm-slim
# curl is for probes, which need a certificate under mutual TLS. The authorities are for an archive behind HTTPS.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 /var/lib/kotoba /var/lib/kotoba-archive
COPY --from=build /built/bin/kotoba-cluster /usr/local/bin/
USER 10001:10001
WORKDIR /var/lib/kotoba
VOLUME /var/lib/kotoba
# On this address a node starts only with an admin's password or with mutual TLS. docs/operate/deploy.md has the command.
ENV KOTOBA_ADDRESS=0.0.0.0:8080
ENV KOTOBA_DATA_DIR=/var/lib/kotoba/data
EXPOSE 8080 7687
ENTRYPOINT ["kotoba-cluster"]
