# Three nodes on one machine (docs/operate/cluster.md). make package, write a password into deploy/password.txt, then:
#   deploy/certificates.sh deploy/certificates db1=db1 db2=db2 db3=db3
#   FIRST_JOIN= docker compose -f deploy/compose-cluster.yaml up -d     # once: db1 founds the cluster
#   docker compose -f deploy/compose-cluster.yaml up -d                 # when all three are members, and from then on
# The user is miracledb. Kafka clients are given the names db1 to db3, so they run in this file's network.
name: miracledb-cluster

x-node: &node
  build:
    context: ../bin
    dockerfile: ../deploy/Containerfile
  stop_grace_period: 90s
  restart: on-failure

x-environment: &environment
  MIRACLEDB_CLUSTER: 0.0.0.0:7400
  MIRACLEDB_CLUSTER_TLS_CA: /run/secrets/ca
  MIRACLEDB_BOOTSTRAP_USER: miracledb
  MIRACLEDB_BOOTSTRAP_PASSWORD_FILE: /run/secrets/password
  # By default each node would plan with most of the machine's memory.
  MIRACLEDB_MEMORY: 1GB

services:
  db1:
    <<: *node
    environment:
      <<: *environment
      MIRACLEDB_ADVERTISE: db1
      MIRACLEDB_JOIN: ${FIRST_JOIN-db2:7400,db3:7400}
      MIRACLEDB_CLUSTER_TLS_CERT: /run/secrets/db1-cert
      MIRACLEDB_CLUSTER_TLS_KEY: /run/secrets/db1-key
    secrets: [password, ca, db1-cert, db1-key]
    ports: ["5431:5432", "8081:8080"]
    volumes: ["data1:/var/lib/miracledb"]
  db2:
    <<: *node
    environment:
      <<: *environment
      MIRACLEDB_ADVERTISE: db2
      MIRACLEDB_JOIN: db1:7400,db3:7400
      MIRACLEDB_CLUSTER_TLS_CERT: /run/secrets/db2-cert
      MIRACLEDB_CLUSTER_TLS_KEY: /run/secrets/db2-key
    secrets: [password, ca, db2-cert, db2-key]
    ports: ["5432:5432", "8082:8080"]
    volumes: ["data2:/var/lib/miracledb"]
  db3:
    <<: *node
    environment:
      <<: *environment
      MIRACLEDB_ADVERTISE: db3
      MIRACLEDB_JOIN: db1:7400,db2:7400
      MIRACLEDB_CLUSTER_TLS_CERT: /run/secrets/db3-cert
      MIRACLEDB_CLUSTER_TLS_KEY: /run/secrets/db3-key
    secrets: [password, ca, db3-cert, db3-key]
    ports: ["5433:5432", "8083:8080"]
    volumes: ["data3:/var/lib/miracledb"]

volumes:
  data1:
  data2:
  data3:

secrets:
  password: {file: password.txt}
  ca: {file: certificates/ca.pem}
  db1-cert: {file: certificates/db1.pem}
  db1-key: {file: certificates/db1.key}
  db2-cert: {file: certificates/db2.pem}
  db2-key: {file: certificates/db2.key}
  db3-cert: {file: certificates/db3.pem}
  db3-key: {file: certificates/db3.key}
