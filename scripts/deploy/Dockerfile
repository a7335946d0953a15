# The image of the node, the mirror, the connectors and the command line. From the checkout's root:
#
#     docker build --file scripts/deploy/Dockerfile --tag twinledger .
#
# BASE is a Debian or Ubuntu whose python3 is 3.14 or 3.15, with its headers and venv. Behind a proxy
# or with a package mirror, pass any of these with `--secret id=ID,src=FILE`; the image keeps none:
#
#     apt   settings for apt
#     pip   a pip.conf
#     ca    certificate authorities, which those settings can name as /run/secrets/ca
ARG BASE=python:3.14-slim

FROM $BASE AS runtime
RUN --mount=type=secret,id=apt,target=/etc/apt/apt.conf.d/99build,mode=0444 \
    --mount=type=secret,id=ca,mode=0444 \
    apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        ca-certificates libleveldb1d tini \
    && apt-get clean \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 twinledger \
    && useradd --uid 10001 --gid 10001 --no-log-init --home-dir /var/lib/twinledger twinledger \
    && install -d -o 10001 -g 10001 -m 0750 /var/lib/twinledger

FROM runtime AS build
# LevelDB's headers and g++ are for plyvel, which has no wheel.
RUN --mount=type=secret,id=apt,target=/etc/apt/apt.conf.d/99build,mode=0444 \
    --mount=type=secret,id=ca,mode=0444 \
    apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        g++ libleveldb-dev
COPY . /source
ARG EXTRAS=node,mirror,connectors,kafka,opcua,lake,messages,ifc,brick
# As variables, the constraints also bind the tools that build the wheel.
RUN --mount=type=secret,id=pip,target=/etc/pip.conf --mount=type=secret,id=ca \
    export PIP_CONSTRAINT=/source/scripts/constraints.txt PIP_NO_CACHE_DIR=1 \
    && export PIP_BUILD_CONSTRAINT=$PIP_CONSTRAINT \
    && python3 -m venv /opt/twinledger \
    && /opt/twinledger/bin/pip install "/source[$EXTRAS]" \
    && /opt/twinledger/bin/pip uninstall --yes pip setuptools

FROM runtime
RUN rm -rf /usr/local/bin/pip* /usr/local/lib/python3.*/site-packages/pip*
COPY --from=build /opt/twinledger /opt/twinledger
ENV PATH=/opt/twinledger/bin:/usr/local/bin:/usr/bin:/bin HOME=/var/lib/twinledger
USER 10001:10001
WORKDIR /var/lib/twinledger
# An installation that cannot compile falls back to the slower interpreted form. An image must not.
RUN twinledger --version && twinledger --version | grep --quiet ', compiled$'
# The kernel drops a signal for which process 1 has no handler, as Python has none while it starts.
ENTRYPOINT ["tini", "--", "twinledger"]
CMD ["--help"]
