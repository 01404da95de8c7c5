Bun.serve({
  port: 8000,
  routes: {
    "/": new Response("up"),
    "/cgi-bin/visit": async () => {
      const [row] = await Bun.sql`update visits set count = count + 1 returning count`;
      const backlog = await Bun.file("/proc/sys/net/core/somaxconn").text();
      return new Response(`${Bun.env.GREETING}, visitor ${row.count} ${Bun.env["dotted.name"]} ${backlog}`);
    },
  },
});
