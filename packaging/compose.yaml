# RabbitMQ and the bridge, for evaluation or as a starting point:
#
#     cd packaging
#     docker compose up --detach
#
# Compose builds the image from the source, unless you have loaded that of a release.
# The password is also set in compose/definitions.json. The bridge's configuration is in compose/.
name: mqbridge

services:
  rabbitmq:
    image: rabbitmq:4.2-management
    # RabbitMQ stores its data under the host name, so the name must not change.
    hostname: rabbitmq
    ports:
      - "127.0.0.1:15672:15672"
      # For programs on this machine:
      # - "127.0.0.1:5672:5672"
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

  # Runs before each start, and creates the queue manager's identity on the first one. It records that in record/identity,
  # which outlives the volume. If the volume is lost, it fails instead of creating another identity.
  identity:
    image: mqbridge:0.8.0
    pull_policy: never
    command: ["init", "--if-new", "--record", "/record/identity"]
    environment: &environment
      RABBIT_URI: amqp://mqbridge:${RABBITMQ_PASSWORD:-change-me}@rabbitmq:5672/%2f
    # It writes to a folder of yours and to a volume of the bridge's user.
    user: "0:0"
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    network_mode: none
    read_only: true
    healthcheck:
      disable: true
    volumes:
      - mqbridge-state:/var/lib/mqbridge
      - ./compose/mqbridge.toml:/etc/mqbridge/mqbridge.toml:ro
      - ./compose/routes:/etc/mqbridge/routes:ro
      - ./record:/record

  mqbridge:
    image: mqbridge:0.8.0
    pull_policy: never
    build:
      context: ..
      dockerfile: packaging/Dockerfile
      args:
        MQBRIDGE_COMMIT: ${MQBRIDGE_COMMIT:-}
    environment: *environment
    ports:
      # The port must be 1801, because an MSMQ format name cannot contain a port.
      - "1801:1801"
      - "127.0.0.1:9180:9180"
    volumes:
      - mqbridge-state:/var/lib/mqbridge
      - ./compose/mqbridge.toml:/etc/mqbridge/mqbridge.toml:ro
      - ./compose/routes:/etc/mqbridge/routes:ro
    depends_on:
      identity:
        condition: service_completed_successfully
      rabbitmq:
        condition: service_healthy
    read_only: true
    tmpfs:
      # Podman knows no option for the owner. The socket in it admits only the bridge's user.
      - /run/mqbridge:mode=1777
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
