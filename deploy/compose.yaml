# One server with its data in a volume: make package, write a password into deploy/password.txt, then
#   podman-compose -f deploy/compose.yaml up      (or: docker compose)
# From outside the container, log in as miracledb with that password.
services:
  miracledb:
    build:
      context: ../bin
      dockerfile: ../deploy/Containerfile
    environment:
      MIRACLEDB_ADVERTISE: localhost:9092 # where Kafka clients reach the mapped port
      MIRACLEDB_BOOTSTRAP_USER: miracledb
      MIRACLEDB_BOOTSTRAP_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    ports: ["9092:9092", "5432:5432", "8080:8080"]
    volumes: ["data:/var/lib/miracledb"]
    stop_grace_period: 90s
    restart: on-failure
volumes:
  data:
secrets:
  password:
    file: password.txt
