# Builds an image like that of make dist, from the source. In the top directory of the repository:
#
#   docker build -f tools/dist/Dockerfile -t localhost/coordd .

FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags='-s -w' -o /image/usr/local/bin/coordd ./cmd/coordd
RUN for name in etcd etcdctl etcdutl; do ln -s coordd /image/usr/local/bin/$name; done && \
    mkdir -m 1777 /image/tmp && mkdir /data

FROM scratch
COPY --from=build /image /
COPY --from=build --chown=65532:65532 /data /var/lib/coordd
ENV PATH=/usr/local/bin
WORKDIR /var/lib/coordd
# kubeadm's manifest needs root. Elsewhere, use 65532:65532.
USER 0:0
EXPOSE 2379 2380
ENTRYPOINT ["coordd"]
