# A Debian 12 machine for the demo and the tests; see "In a container" in CONTRIBUTING.md. It is not needed to use the
# package. The lab creates namespaces and mounts, so the container must run with --privileged.

# The system without the checkout. The dev container uses this stage, and mounts the checkout.
FROM node:26-bookworm AS tools

# The packages that scripts/setup/machine.mjs would otherwise install in every new container.
RUN apt-get update \
  && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    build-essential \
    curl \
    default-jdk-headless \
    default-jre-headless \
    iproute2 \
    maven \
    openssh-client \
    openssl \
    python3-pip \
    python3-venv \
    systemd \
    e2fsprogs \
    unzip \
    util-linux \
  && rm -rf /var/lib/apt/lists/*

# Go builds actionlint, the linearizability checker and the Go example, and the Pulumi CLI if no official build can be
# downloaded.
COPY --from=golang:1.27-bookworm /usr/local/go /usr/local/go
# One test of `.ci/run --all` needs Java 8, which Debian 12 does not have.
COPY --from=eclipse-temurin:8-jdk /opt/java/openjdk /opt/temurin-8
# Another needs an S3 server. This is the SeaweedFS project's own image.
COPY --from=chrislusf/seaweedfs:4.18 /usr/bin/weed /opt/seaweedfs/bin/weed
ENV PATH=$PATH:/usr/local/go/bin JAVA8_HOME=/opt/temurin-8 SEAWEEDFS_HOME=/opt/seaweedfs LANG=C.UTF-8

# A mounted checkout belongs to another user, and git refuses to work in such a directory.
RUN git config --system --add safe.directory '*'

FROM tools
WORKDIR /pulumi-zookeeper
COPY . .
CMD ["bash"]
