# RabbitMQ and the bridge, for evaluation or as a starting point:
#
#     cd packaging
#     docker compose build
#     docker compose run --rm mqbridge init      # once: creates the queue manager's identity
#     docker compose up --detach
#
# The password is also set in compose/definitions.json. The bridge's configuration is in compose/.
name: mqbridge

services:
  rabbitmq:
    image: rabbitmq:4.2-management
    # RabbitMQ stores its data under the host name, so the name must not change.
    hostname: rabbitmq
    ports:
      - "127.0.0.1:15672:15672"
    volumes:
      - rabbitmq-data:/var/lib/rabbitmq
      - ./compose/rabbitmq.conf:/etc/rabbitmq/conf.d/20-mqbridge.conf:ro
      - ./compose/definitions.json:/etc/rabbitmq/definitions.json:ro
    healthcheck:
      test: ["CMD", "rabbitmq-diagnostics", "--quiet", "check_port_connectivity"]
      interval: 10s
      timeout: 10s
      retries: 12
    restart: unless-stopped
    stop_grace_period: 1m

  mqbridge:
    image: mqbridge:0.2.0
    build:
      context: ..
      dockerfile: packaging/Dockerfile
      args:
        MQBRIDGE_COMMIT: ${MQBRIDGE_COMMIT:-}
    environment:
      RABBIT_URI: amqp://mqbridge:${RABBITMQ_PASSWORD:-change-me}@rabbitmq:5672/%2f
    ports:
      # The port must be 1801, because an MSMQ format name cannot contain a port.
      - "1801:1801"
      - "127.0.0.1:9180:9180"
    volumes:
      - mqbridge-state:/var/lib/mqbridge
      - ./compose/mqbridge.toml:/etc/mqbridge/mqbridge.toml:ro
      - ./compose/routes:/etc/mqbridge/routes:ro
    depends_on:
      rabbitmq:
        condition: service_healthy
    read_only: true
    tmpfs:
      - /run/mqbridge:uid=10001,gid=10001,mode=0700
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges:true
    ulimits:
      nofile: 65536
      core: 0
    restart: unless-stopped
    # Longer than shutdown_timeout.
    stop_grace_period: 1m

volumes:
  rabbitmq-data:
  # Never remove this volume: it holds acknowledged messages.
  mqbridge-state:
