# The image of quantd: a daemon that runs as a plain user and keeps everything in /data.
#   docker build -f docker/Dockerfile -t quantd .
#   docker run --rm -v "$PWD/models:/models" quantd \
#     quantize /models/gemma --type Q4_K_M --out /models/gguf
# It uses what --cpus, --memory and --gpus give it, and runs with any --user.
# docker/build-image.mjs does the building; this file only copies.
FROM node:26.15.1-bookworm-slim AS build
COPY --from=mambaorg/micromamba:2.9.0 /bin/micromamba /usr/local/bin/
WORKDIR /source
COPY . .
RUN node docker/build-image.mjs /image

FROM node:26.15.1-bookworm-slim
COPY --from=build /image/ /
# A new volume takes owner and permissions of the directory that it covers: those of --user may write too.
RUN install -d -m 1777 -o 1000 -g 1000 /data /invite
ENV QUANTD_DATA=/data
# With these, NVIDIA's container toolkit mounts the driver and nvidia-smi. Without it they do nothing.
ENV NVIDIA_VISIBLE_DEVICES=all
ENV NVIDIA_DRIVER_CAPABILITIES=compute,utility
WORKDIR /data
USER 1000:1000
VOLUME /data
EXPOSE 7421
# Asks the daemon over its socket in /data; fails where none answers.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["quantd", "status"]
ENTRYPOINT ["quantd"]
CMD ["up"]
