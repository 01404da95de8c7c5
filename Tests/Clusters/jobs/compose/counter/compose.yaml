x-common: &common
  image: ${IMAGE:-toolbox:1}
  stop_grace_period: 1s

services:
  web:
    <<: *common
    command: sh -c 'export FROM_SHELL="$${MISSING:-a default} %{x} ${REDIS_PASSWORD}"; exec httpd -f -p 8000 -h /site'
    ports: ["8080:8000"]
    restart: unless-stopped
    env_file: web.env
    environment:
      REDIS_URL: redis://default:${REDIS_PASSWORD}@the_store:6379
      LITERAL: "$${HOME} {{ x }} %{y} \"#\\"
    volumes:
      - ./site:/site:ro
      - state:/home/app
      - ./data:/data
    secrets: [api-key]
    depends_on:
      prepare: {condition: service_completed_successfully}

  # This succeeds even if it starts too early, and the answers then differ.
  prepare:
    <<: *common
    command: [sh, -c, "sleep 4; redis-cli -h key_values -a ${REDIS_PASSWORD} incrby visits 40; echo ran >>/home/app/log; true"]
    volumes: ["state:/home/app"]
    depends_on:
      key_values: {condition: service_healthy}

  key_values:
    <<: *common
    container_name: the_store
    command: sh -c "sleep 10; exec redis-server --save '' --requirepass ${REDIS_PASSWORD}"
    healthcheck:
      test: redis-cli -h key_values -a ${REDIS_PASSWORD} ping | grep PONG
      interval: 4s
      retries: 100

  debugger:
    image: absent
    profiles: [debug]

volumes:
  state:

secrets:
  api-key:
    environment: API_KEY
