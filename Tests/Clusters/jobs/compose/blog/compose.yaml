include: [database/compose.yaml]
services:
  proxy:
    image: traefik:v3.7.20
    command:
      - traefik
      - --providers.docker.exposedbydefault=false
      - --entrypoints.plain.address=:80
      - --global.checknewversion=false
    ports: ["80:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    labels:
      traefik.enable: true
      traefik.http.middlewares.mark.headers.customrequestheaders.X-Mark: proxied
  web:
    image: oven/bun:1.3.11
    command: bun /blog.js
    stop_grace_period: 1s
    deploy: {replicas: 2}
    configs: [blog.js]
    environment:
      DATABASE_URL: postgres://postgres:hunter2-blog@sql/postgres
    labels:
      - traefik.enable=true
      - traefik.http.routers.blog.rule=Host(`app.example.com`)
      - traefik.http.routers.blog.entrypoints=plain
      - traefik.http.routers.blog.middlewares=mark@docker
      - traefik.http.services.blog.loadbalancer.server.port=8000
    depends_on: [db, proxy]
configs:
  blog.js:
    content: |
      Bun.serve({
        port: 8000,
        async fetch(request) {
          await Bun.sql`create sequence if not exists visits start 41`;
          if (request.url.endsWith("/")) return new Response("up");
          const [row] = await Bun.sql`select nextval('visits')`;
          return new Response(`visitor $${row.nextval}, $${request.headers.get("X-Mark")}`);
        },
      });
