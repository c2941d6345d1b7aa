name: move-zookeeper
description: Moves ZooKeeper to new hosts, and rolls back.
runtime:
  name: python
  options:
    virtualenv: venv
plugins:
  providers:
    - name: zookeeper
      path: node_modules/.bin
