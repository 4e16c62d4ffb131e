# One daemon on a NAS or a server, which the other machines in the house can join.
#   docker compose -f docker/nas.yaml up --build -d
#   docker compose -f docker/nas.yaml exec quantd quantd invite      # prints the line to type on the others
#   docker compose -f docker/nas.yaml exec quantd \
#     quantd quantize org/name --type Q4_K_M --out /models/gguf
# QUANTD_MODELS is the folder for checkpoints and GGUF files, QUANTD_USER who may write there.
name: quantd-nas

services:
  quantd:
    build:
      context: ..
      dockerfile: docker/Dockerfile
    # The addresses that others get are those of the machine, and it hears who is nearby.
    network_mode: host
    user: ${QUANTD_USER:-1000:1000}
    command: [up, --lan]
    restart: unless-stopped
    # Passes signals on and reaps what has ended.
    init: true
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    volumes:
      - data:/data
      - ${QUANTD_MODELS:-../models}:/models

volumes:
  data:
