# Three servers of a closed store on one machine (docs/connect/containers.md). IMAGE names the image of `make image`.
x-server: &server
  image: ${IMAGE:?name the image in the file .env}
  command: [paxfs-store, run]
  restart: always
  environment:
    PAXFS_SERVERS: store-0 store-1 store-2
    PAXFS_ENDPOINTS: store-0:7400,store-1:7400,store-2:7400
    PAXFS_SECRETS: /keys
    PAXFS_KEY_FILE: /keys/admin-key/key # for `podman exec`
  healthcheck: {test: paxfs-store ready, interval: 10s, timeout: 15s}
  cap_drop: [ALL]
  read_only: true
  tmpfs: [/tmp]

services:
  store-0:
    <<: *server
    container_name: store-0
    hostname: store-0
    volumes: ["disk-0:/data", "keys:/keys"]
  store-1:
    <<: *server
    container_name: store-1
    hostname: store-1
    volumes: ["disk-1:/data", "keys:/keys"]
  store-2:
    <<: *server
    container_name: store-2
    hostname: store-2
    volumes: ["disk-2:/data", "keys:/keys"]

volumes: {disk-0: {}, disk-1: {}, disk-2: {}, keys: {}}
