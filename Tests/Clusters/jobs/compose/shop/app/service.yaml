services:
  app:
    build: .
    image: shop:1
    stop_grace_period: 1s
    environment:
      GREETING: Hello
      DATABASE_URL: postgres://postgres:hunter2-pg@db:5432/postgres
