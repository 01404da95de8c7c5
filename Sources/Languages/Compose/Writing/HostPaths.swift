import Base

/// What the name of a mounted path says about it.
enum HostPaths {
  static func belongsToSystem(_ path: String) -> Bool {
    path.isOne(of: "/ /etc /etc/localtime /etc/timezone /etc/passwd /etc/group /etc/hosts /etc/machine-id /var/log")
      || "/run /var/run /proc /sys /dev /lib /usr/bin /usr/src /var/lib/docker /etc/ssl/certs".fields(" ")
        .contains(where: path.isWithin)
  }

  static func seemsData(_ path: String, at target: String) -> Bool {
    let names = "data pgdata storage uploads media files content log logs backup backups cache state letsencrypt"
    guard !target.contains("initdb"), !target.hasSuffix("/dashboards") else { return false }
    return ["/var/lib", "/data", "/config", "/bitnami"].contains(where: target.isWithin)
      || (path.lastComponent.nameParts + target.lastComponent.nameParts).contains { $0.isOne(of: names) }
  }
}
