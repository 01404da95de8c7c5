services:
  db:
    image: postgres:18.6
    environment:
      PGDATA: /data
      POSTGRES_PASSWORD: ${PASSWORD:?}
    volumes: ["./data:/data"]
    networks:
      default: {aliases: [sql]}
