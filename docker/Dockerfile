# The image of quantd: a daemon that runs as a plain user and keeps everything in /data.
#   docker build -f docker/Dockerfile -t quantd .
#   docker run --rm -v "$PWD/models:/models" quantd \
#     quantize /models/gemma --type Q4_K_M --out /models/gguf
# Of --cpus and --memory it takes what it is given; --user may be any.
# How it is built stands in docker/build-image.mjs; this file only copies.
FROM node:26.15.1-bookworm-slim AS build
WORKDIR /source
COPY . .
RUN node docker/build-image.mjs /image

FROM node:26.15.1-bookworm-slim
COPY --from=build /image/ /
# A new volume takes owner and permissions of the directory that it covers: those of --user may write too.
RUN install -d -m 1777 -o 1000 -g 1000 /data /invite
ENV QUANTD_DATA=/data
WORKDIR /data
USER 1000:1000
VOLUME /data
EXPOSE 7421
# Asks the daemon over its socket in /data; fails where none answers.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["quantd", "status"]
ENTRYPOINT ["quantd"]
CMD ["up"]
