# The job of the tutorial: PostgreSQL on a volume, and a web application behind HTTPS.

variable "host" {
  description = "The application's public host name, such as shop.example.com."
  type        = string
}

variable "greeting" {
  description = "Change this to make a new version of the application."
  default     = "Hello"
}

job "shop" {
  # An instance counts as healthy when its checks have passed for this long.
  update {
    min_healthy_time = "3s"
  }

  group "db" {
    shutdown_delay = "1s"

    # The database runs on the host that has this volume, and no second instance can write to it.
    volume "data" {
      type        = "host"
      source      = "shop-data"
      sticky      = true
      access_mode = "single-node-single-writer"
    }

    # This job's tasks reach the database under the name "db". Nothing outside the cluster does.
    service {
      name = "db"

      check {
        type     = "script"
        task     = "postgres"
        command  = "pg_isready"
        args     = ["--host", "127.0.0.1", "--username", "postgres"]
        interval = "5s"
        timeout  = "5s"
      }
    }

    task "postgres" {
      driver = "docker"

      # On this signal, PostgreSQL shuts down without waiting for its clients to disconnect.
      kill_signal  = "SIGINT"
      kill_timeout = "30s"

      config {
        image = "postgres:18.6"
      }

      # The image declares this directory as its VOLUME.
      volume_mount {
        volume      = "data"
        destination = "/var/lib/postgresql"
      }

      template {
        destination = "secrets/env"
        env         = true
        data        = <<-EOT
          PGDATA=/var/lib/postgresql
          POSTGRES_PASSWORD={{ with nomadVar "nomad/jobs/shop" }}{{ .password }}{{ end }}
        EOT
      }
    }
  }

  group "web" {
    count = 2

    # An instance keeps running for this long after the ingress is told to stop using it.
    shutdown_delay = "5s"

    # A new version starts as one extra instance, and replaces the others when you promote it.
    update {
      canary      = 1
      auto_revert = true
    }

    network {
      port "http" {
        to = 8000
      }
    }

    service {
      name = "shop"
      port = "http"

      # The ingress routes this host name to the service, and gets a certificate for it.
      tags = [
        "traefik.enable=true",
        "traefik.http.routers.shop.rule=Host(`${var.host}`)",
      ]

      # Until it is promoted, a canary gets only the requests that ask for it.
      canary_tags = [
        "traefik.enable=true",
        "traefik.nomad.canary=true",
        "traefik.http.routers.shop-canary.rule=Host(`${var.host}`) && Query(`canary`, `yes`)",
      ]

      check {
        type     = "http"
        path     = "/health"
        interval = "3s"
        timeout  = "3s"
      }
    }

    task "app" {
      driver = "docker"

      config {
        image   = "oven/bun:1.3.11"
        command = "bun"
        args    = ["/local/shop.js"]
        ports   = ["http"]
      }

      env {
        GREETING = var.greeting
      }

      template {
        destination = "secrets/env"
        env         = true
        data        = <<-EOT
          {{ with nomadVar "nomad/jobs/shop" }}
          DATABASE_URL=postgres://postgres:{{ .password }}@db:5432/postgres
          {{ end }}
        EOT
      }

      # The whole application. Your own would be in its image.
      template {
        destination = "local/shop.js"
        data        = <<-EOT
          Bun.serve({
            port: 8000,
            development: false,
            routes: {
              "/": async () => {
                await Bun.sql`insert into visits default values`;
                const [visits] = await Bun.sql`select count(*) from visits`;
                return new Response(Bun.env.GREETING + ", visitor " + visits.count + "!\n");
              },
              "/health": async () => {
                await Bun.sql`create table if not exists visits (id serial)`;
                return new Response("ok\n");
              },
            },
          });
          process.on("SIGTERM", () => process.exit());
        EOT
      }
    }
  }
}
