import Base
import Workload

/// What Compose keeps outside named volumes: a volume without a name, an image's `VOLUME`, and what a service writes to
/// the files that travel with the job. Each becomes a `KeptPath`.
extension ComposeConverter {
  /// Keeps a folder for each replica, as Docker keeps a volume without a name.
  func keepFolder(_ path: String, of service: ComposeService) {
    guard !KeptPath.isThrowAway(path), !service.kept.contains(where: { $0.entry.path == path }) else { return }
    let volume: ComposeVolume = keptVolume("service:" + service.name, label: service.name.slug + "-own", for: service)
    // Each replica has entries of its own.
    volume.writers = 2
    service.kept.append((volume, KeptPath(volume: volume.label, path: path), isOwn: true))
  }

  /// Keeps `ComposeHost.keptFolders`, where the file mounts nothing. Call it after the service's mounts are read.
  func keepFurtherFolders(of service: ComposeService) {
    for path in Set((host.keptFolders[service.name] ?? []).map(\.normalizedPath)).subtracting(service.targets).sorted()
    {
      // An image may name any text, and the client would interpolate a `$`.
      let isPlain: Bool =
        path.hasPrefix("/") && path != "/" && !path.utf8.contains { $0 < 0x20 || "$:,\"".utf8.contains($0) }
      if isPlain, !Self.reservedTargets.contains(path) { keepFolder(path, of: service) }
    }
  }

  /// Puts the sent files of each source that some service may write to into one volume, which all its mounts share.
  func keepSentFiles() {
    let written: Set<String> = Set(services.flatMap(\.sentMounts).filter(\.mayBeWritten).map(\.source))
    for service in services {
      for mount in service.sentMounts where written.contains(mount.source) {
        let name: String = mount.source.lastComponent.slug
        let volume: ComposeVolume = keptVolume(
          "sent:" + mount.source, label: name.isEmpty ? "files" : name, for: service)
        if !service.kept.contains(where: { $0.volume === volume }) { volume.writers += service.writerCount }
        service.kept.append((volume, KeptPath(volume: volume.label, path: mount.target), isOwn: false))
      }
    }
  }

  func keptVolume(_ source: String, label wanted: String, for service: ComposeService) -> ComposeVolume {
    let former: String? = host.running?.sources.filter { $0.value == source }.keys.min()
    let label: String = labels[source] ?? former ?? wanted.unlike(takenLabels)
    labels[source] = label
    return volume(of: source, labelled: label, for: service)
  }
}

extension MountedFile {
  /// By their manuals, the programs that own these folders only read them.
  private static let configurationFolders: [String] = """
    /etc/nginx /usr/share/nginx /etc/caddy /etc/traefik /etc/apache2 /usr/local/apache2/conf /usr/local/etc/haproxy \
    /etc/haproxy /etc/varnish /etc/envoy /usr/local/etc/php /usr/local/etc/php-fpm.d /etc/php /etc/postgresql \
    /etc/mysql /etc/my.cnf /etc/my.cnf.d /etc/rabbitmq /etc/prometheus /etc/alertmanager /etc/grafana /etc/loki \
    /etc/promtail /etc/supervisor /etc/ssl /docker-entrypoint.d /docker-entrypoint-initdb.d
    """.fields(" ")

  /// Whether a service may leave anything in these files that a new container would miss.
  static func mayBeWritten(_ files: [MountedFile], at target: String) -> Bool {
    let areScripts: Bool = files.allSatisfy { $0.isExecutable || $0.path?.hasSuffix(".sh") == true }
    return !areScripts && !configurationFolders.contains(where: target.isWithin)
  }

  /// Whether a single file is a program's store. The checkout then gives only its first content.
  static func seemsDatabase(_ path: String) -> Bool {
    path.lastComponent.nameParts.contains { $0.isOne(of: "db db3 sqlite sqlite3 database data duckdb rdb aof state") }
      && !path.hasSuffix(".sql") && !path.hasSuffix(".yml") && !path.hasSuffix(".yaml") && !path.hasSuffix(".php")
  }
}
