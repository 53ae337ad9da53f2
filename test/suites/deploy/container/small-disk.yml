# Puts the data of all nodes and the archive on one file system of 600 MB, through separate mounts.
services:
  node1:
    environment: {REDOUBT_DATA_DIR: /data/node1}
    volumes: ["archive:/data"]
  node2:
    environment: {REDOUBT_DATA_DIR: /data/node2}
    volumes: ["archive:/data"]
  node3:
    environment: {REDOUBT_DATA_DIR: /data/node3}
    volumes: ["archive:/data"]
volumes:
  archive:
    driver_opts: {type: tmpfs, device: tmpfs, o: "size=600m,uid=65532"}
