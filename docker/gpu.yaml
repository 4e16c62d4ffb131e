# Gives the daemon of nas.yaml the machine's NVIDIA cards. The machine needs their driver and NVIDIA's container toolkit.
#   docker compose -f docker/nas.yaml -f docker/gpu.yaml up --build -d
#   docker compose -f docker/nas.yaml exec quantd quantd doctor gpu
services:
  quantd:
    deploy:
      resources:
        reservations:
          devices:
            - driver: nvidia
              count: all
              capabilities: [gpu]
