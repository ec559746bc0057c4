# Two regions, each with two nodes, an application and a worker. README.md leads through a cut.
#
# The ports are published on loopback only, because the nodes and the application accept everyone.

x-node: &node
  image: causet
  pull_policy: never # the image is built locally and is in no registry
  stop_grace_period: 45s # Running Redis scripts finish first.

x-settings: &settings
  # Each node has its own port, by which the link tells them apart.
  VIEW: east-1:8091,east-2:8092,west-1:8093,west-2:8094
  CAUSET_DATA_DIR: /data
  CAUSET_SYNC: background
  CAUSET_REDIS_PORT: "6379"
  CAUSET_REDIS_DB: 1=cache,2=queue:east,3=queue:west

x-example: &example
  image: causet-regions
  pull_policy: never
  init: true

services:
  east-1:
    <<: *node
    build: ../..
    depends_on: [link]
    environment:
      <<: *settings
      SOCKET_ADDRESS: east-1:8091
      CAUSET_NODE: http://east-1:8091
      CAUSET_ZONE: east
      CAUSET_REDIS_SITE: east
    networks: {east: {aliases: [real-east-1]}}
    ports: ["127.0.0.1:8091:8091", "127.0.0.1:6391:6379"]
    volumes: ["east-1:/data"]
  east-2:
    <<: *node
    depends_on: [east-1] # east-1 builds the image
    environment:
      <<: *settings
      SOCKET_ADDRESS: east-2:8092
      CAUSET_NODE: http://east-2:8092
      CAUSET_ZONE: east
      CAUSET_REDIS_SITE: east
    networks: {east: {aliases: [real-east-2]}}
    volumes: ["east-2:/data"]
  east-app:
    <<: *example
    depends_on: [east-1, east-2]
    environment: &east {REGION: east, QUEUE_DATABASE: "2"}
    networks: [east]
    ports: ["127.0.0.1:8001:8000"]
  east-worker:
    <<: *example
    command: [python3, worker.py]
    depends_on: [east-1, east-2]
    environment: *east
    networks: [east]

  west-1:
    <<: *node
    depends_on: [east-1]
    environment:
      <<: *settings
      SOCKET_ADDRESS: west-1:8093
      CAUSET_NODE: http://west-1:8093
      CAUSET_ZONE: west
      CAUSET_REDIS_SITE: west
    networks: {west: {aliases: [real-west-1]}}
    ports: ["127.0.0.1:8093:8093", "127.0.0.1:6393:6379"]
    volumes: ["west-1:/data"]
  west-2:
    <<: *node
    depends_on: [east-1]
    environment:
      <<: *settings
      SOCKET_ADDRESS: west-2:8094
      CAUSET_NODE: http://west-2:8094
      CAUSET_ZONE: west
      CAUSET_REDIS_SITE: west
    networks: {west: {aliases: [real-west-2]}}
    volumes: ["west-2:/data"]
  west-app:
    <<: *example
    depends_on: [west-1, west-2]
    environment: &west {REGION: west, QUEUE_DATABASE: "3"}
    networks: [west]
    ports: ["127.0.0.1:8002:8000"]
  west-worker:
    <<: *example
    command: [python3, worker.py]
    depends_on: [west-1, west-2]
    environment: *west
    networks: [west]

  # Stands for the network between the regions; a real deployment has no such service. In each
  # region, it answers to the names of the other region's nodes, and relays to the real ones.
  link:
    <<: *example
    build: .
    command:
      - sh
      - -c
      - |
        socat TCP4-LISTEN:8091,fork,reuseaddr,nodelay,backlog=128 TCP4:real-east-1:8091,nodelay &
        socat TCP4-LISTEN:8092,fork,reuseaddr,nodelay,backlog=128 TCP4:real-east-2:8092,nodelay &
        socat TCP4-LISTEN:8093,fork,reuseaddr,nodelay,backlog=128 TCP4:real-west-1:8093,nodelay &
        socat TCP4-LISTEN:8094,fork,reuseaddr,nodelay,backlog=128 TCP4:real-west-2:8094,nodelay &
        wait
    networks:
      east: {aliases: [west-1, west-2]}
      west: {aliases: [east-1, east-2]}

networks:
  east:
  west:

volumes:
  east-1:
  east-2:
  west-1:
  west-2:
