name: move-zookeeper
description: Moves ZooKeeper to new hosts, and rolls back.
runtime: nodejs
