# Two regions, each with two nodes, an application and a worker. README.md leads through a cut.
#
# The ports are published on loopback only, because the nodes and the application accept everyone.

x-node: &node
  image: causet
  pull_policy: never # the image is built locally and is in no registry
  stop_grace_period: 45s # Running Redis scripts finish first.
  command: [replica, --config, /etc/causet/causet.toml]

x-example: &example
  image: causet-regions
  pull_policy: never
  init: true

services:
  east-1:
    <<: *node
    build: ../..
    depends_on: [link]
    hostname: east-1
    environment: {CAUSET_NODE: "http://east-1:8091"}
    networks: {east: {aliases: [real-east-1]}}
    ports: ["127.0.0.1:8091:8091", "127.0.0.1:6391:6379"]
    volumes: ["east-1:/data", "./causet.toml:/etc/causet/causet.toml:ro"]
  east-2:
    <<: *node
    depends_on: [east-1] # east-1 builds the image
    hostname: east-2
    environment: {CAUSET_NODE: "http://east-2:8092"}
    networks: {east: {aliases: [real-east-2]}}
    volumes: ["east-2:/data", "./causet.toml:/etc/causet/causet.toml:ro"]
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
    hostname: west-1
    environment: {CAUSET_NODE: "http://west-1:8093"}
    networks: {west: {aliases: [real-west-1]}}
    ports: ["127.0.0.1:8093:8093", "127.0.0.1:6393:6379"]
    volumes: ["west-1:/data", "./causet.toml:/etc/causet/causet.toml:ro"]
  west-2:
    <<: *node
    depends_on: [east-1]
    hostname: west-2
    environment: {CAUSET_NODE: "http://west-2:8094"}
    networks: {west: {aliases: [real-west-2]}}
    volumes: ["west-2:/data", "./causet.toml:/etc/causet/causet.toml:ro"]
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
