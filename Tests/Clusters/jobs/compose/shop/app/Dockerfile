FROM oven/bun:1.3.11
COPY shop.js /
CMD ["bun", "/shop.js"]
