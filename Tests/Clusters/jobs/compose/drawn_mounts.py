"""The mounts and the checkout of a drawn history."""

# Programs that go by names take these for caches, data, databases, logs or secrets.
NAMES = """node_modules bower_components vendor bundle deps _build build dist target obj bin venv .venv __pycache__
    staticfiles tmp .tmp .cache .next .nuxt .output .svelte-kit .angular .vite .turbo .parcel-cache .pnpm-store .npm
    .yarn .gradle .m2 .pytest_cache .mypy_cache data pgdata storage uploads media files content instance log logs backup
    backups cache state letsencrypt initdb dashboards a.log a.pid a.pyc a.lock package-lock.json a.sock a.tsbuildinfo
    a.egg-info a-shm a-wal a-journal a.wal a.db a.db3 a.sqlite a.sqlite3 a.duckdb a.rdb a.aof a.mdb db.json data.json
    database.json database.js backup-db.sh state.yml data.php a.sql site.conf notes.txt plain""".split()
FOLDERS = """/usr/share/nginx/html /var/www/html /var/cache /var/lib /var/log /var/run /run /tmp /etc /data /config
    /bitnami /srv /opt /docker-entrypoint-initdb.d /build""".split()
MODES = [0o644, 0o755, 0o600, 0o444, 0o666]


class DrawnMounts:
    """A file of the checkout is a *source*, which only releases change, or *shared*, which a service writes to too."""

    def __init__(self, draw):
        self.draw = draw
        self.unused_folders, self.names = draw.sample(FOLDERS, len(FOLDERS)), iter(draw.sample(NAMES, len(NAMES)))
        # By service: the entries of `volumes`, the paths that are compared, and the files that get markers.
        self.volumes, self.targets, self.written = ({"store": [], "worker": [], "built": []} for _ in range(3))
        # By path in the checkout: the mode and the content.
        self.sources, self.shared = {}, {}
        # By the name that a deploy has for it, the path in the checkout.
        self.shared_by_place = {}
        self.empty_folder = f"empty/{next(self.names)}"
        self.declared = self.target()
        for service in ("store", "worker"):
            self.targets[service].append(self.declared)
            self.write_into(service, self.declared)
            self.write_into(service, self.mount(service, None))
        for source in ("named", "./" + self.empty_folder):
            self.write_into("store", self.mount("store", source))
        for number in range(4):
            self.bind(f"m{number}/{next(self.names)}", is_folder=number < 2, is_read_only=draw.random() < 0.3)
        self.fill("built", "app", self.mount("built", "./app", "/app"), is_read_only=False)

    def target(self):
        return f"{self.unused_folders.pop()}/{next(self.names)}"

    def content(self):
        kind = self.draw.choice(["text", "text", "template", "binary", "large"])
        random = self.draw.randbytes(1_500_000 if kind == "large" else 16)
        texts = {"text": f"{random.hex()}\n".encode(), "template": f"{{{{ ${{{random.hex()}}}\r\n".encode()}
        return self.draw.choice(MODES), texts.get(kind, b"\0" + random)

    def mount(self, service, source, target=None, option=""):
        target = target or self.target()
        self.volumes[service].append(f"{source}:{target}{option}" if source else target)
        self.targets[service].append(target)
        return target

    def write_into(self, service, folder):
        self.written[service] += [f"{folder}/{next(self.names)}", f"{folder}/{next(self.names)}/{next(self.names)}"]

    def bind(self, path, is_folder, is_read_only):
        target = self.mount("store", "./" + path, option=":ro" if is_read_only else "")
        if is_folder:
            self.fill("store", path, target, is_read_only)
        elif is_read_only or self.draw.random() < 0.3:
            self.sources[path] = self.content()
        else:
            self.share("store", path, target)

    def fill(self, service, path, target, is_read_only):
        top, inner, shared = (next(self.names) for _ in range(3))
        for name in (top, f"{inner}/{next(self.names)}", f"{inner}/{next(self.names)}"):
            self.sources[f"{path}/{name}"] = self.content()
        if not is_read_only:
            self.share(service, f"{path}/{shared}", f"{target}/{shared}")
            self.written[service].append(f"{target}/{inner}/{next(self.names)}")
            self.write_into(service, target)

    def share(self, service, path, place):
        self.shared[path] = self.content()
        self.shared_by_place[f"{service}:{place}"] = path
        self.written[service].append(place)

    def edit_sources(self):
        """Returns the sources of a new release, in which a file inside a folder may be missing."""
        for path in self.draw.sample(sorted(self.sources), 3):
            self.sources[path] = self.content()
        inner = [path for path in sorted(self.sources) if path.count("/") > 1 + (path[0] == "m")]
        missing = self.draw.choice(inner)
        return {path: file for path, file in self.sources.items() if path != missing}

    def edit_shared(self):
        edited = [path for path in sorted(self.shared) if self.draw.random() < 0.3]
        for path in edited:
            self.shared[path] = (self.shared[path][0], self.content()[1])
        return edited

    def create(self, checkout):
        (checkout / self.empty_folder).mkdir(parents=True)
        self.check_out(self.sources, self.shared, checkout)

    def check_out(self, sources, shared, checkout):
        """Writes in place, because a container would not see another file in the place of one that it has mounted."""
        for name in self.sources.keys() - sources.keys():
            (checkout / name).unlink(missing_ok=True)
        for name, (mode, content) in {**sources, **{name: self.shared[name] for name in shared}}.items():
            (checkout / name).parent.mkdir(parents=True, exist_ok=True)
            (checkout / name).write_bytes(content)
            (checkout / name).chmod(mode)
