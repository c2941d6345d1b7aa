name: move-zookeeper
description: Moves ZooKeeper to new hosts, and rolls back.
runtime: go
plugins:
  providers:
    - name: zookeeper
      path: node_modules/.bin
