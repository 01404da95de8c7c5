services:
  web:
    environment: [GREETING=Welcome, dotted.name=1]
    read_only: true
    tmpfs: /tmp
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits: {nofile: {soft: 1000, hard: 1024}}
    sysctls: [net.core.somaxconn=999]
    deploy: {resources: {limits: {memory: 1g}}}
