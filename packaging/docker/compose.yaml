# A broker for programs on this machine, at localhost:9092, and for other containers, at klamm:29092:
#   docker compose -f packaging/docker/compose.yaml up --wait
# A client first asks any address and is then told where to go, so each side has a listener that tells it an address it can reach.
services:
  klamm:
    image: klamm
    build:
      context: ../..
      dockerfile: packaging/docker/Dockerfile
    environment:
      KLAMM_LISTENERS: HOST://:9092,CONTAINERS://:29092
      KLAMM_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
      KLAMM_INTER_BROKER_LISTENER_NAME: CONTAINERS
      KLAMM_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,CONTAINERS://klamm:29092
    ports:
      # For clients on other machines: "9092:9092" here, and the name of this machine after HOST:// above.
      - "127.0.0.1:9092:9092"
    volumes:
      - data:/var/lib/klamm
    stop_grace_period: 2m
    restart: unless-stopped

volumes:
  data:
