services:
  web:
    extends: {file: app/service.yaml, service: app}
    ports: ["8080:8000"]
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_started}
  migrate:
    image: postgres:18.6
    command: >
      psql postgres://postgres:hunter2-pg@db/postgres -v ON_ERROR_STOP=1 -f /migrations/1.sql
    volumes: ["./migrations:/migrations:ro"]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:18.6
    restart: always
    shm_size: 128mb
    ports: ["127.0.0.1:5432:5432"]
    environment: [PGDATA=/data, POSTGRES_USER=postgres, POSTGRES_PASSWORD=hunter2-pg]
    volumes: ["db_data:/data"]
    healthcheck:
      test: [CMD-SHELL, "pg_isready -h 127.0.0.1 -U $${POSTGRES_USER}"]
      interval: 4s
      retries: 100
volumes:
  db_data:
