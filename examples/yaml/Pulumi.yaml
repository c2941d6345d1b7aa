# Moves ZooKeeper to new hosts. The hosts, and how to log in, are in the stack's configuration.
name: move-zookeeper
description: Moves ZooKeeper to new hosts, and rolls back.
runtime: yaml
plugins:
  providers:
    - name: zookeeper
      path: node_modules/.bin
config:
  active:
    type: string
    default: target
  finalized:
    type: boolean
    default: false
  source:
    type: object
  target:
    type: object
  consumers:
    type: object
resources:
  zookeeper:
    type: zookeeper:ZooKeeperMigration
    properties:
      source: ${source}
      target: ${target}
      consumers: ${consumers}
      active: ${active}
      finalized: ${finalized}
outputs:
  connectString: ${zookeeper.connectString}
  activeSide: ${zookeeper.activeSide}
  onDestroy: ${zookeeper.onDestroy}
  report: ${zookeeper.report}
