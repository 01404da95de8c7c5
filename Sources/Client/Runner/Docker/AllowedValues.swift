import Client

/// The values that keep a container confined to its allocation on Docker and on Podman. All others need the operator's
/// consent, including any that a later engine may introduce.
///
/// A value is allowed only if it is spelled exactly as listed here, or contains no possible separator. Each `has`
/// function returns whether its argument is allowed.
enum AllowedValues {
  /// `shared` and `rshared` are excluded, so that a container's mounts stay its own.
  static let propagations = ["", "private", "rprivate", "slave", "rslave"]
  static let volumeOptions = propagations + words("ro rw nocopy noexec nosuid nodev cached delegated consistent")
  static let securityOptions = words("no-new-privileges no-new-privileges:true no-new-privileges=true")
  static let storageOptions = words("size inodes")
  static let logDrivers = words("json-file local k8s-file journald none syslog fluentd gelf splunk loki awslogs")

  /// None of these options names a file, a credential of the host or another driver.
  private static let logOptions = words(
    """
    max-size max-file compress mode max-buffer-size tag labels labels-regex env env-regex
    cache-disabled cache-max-size cache-max-file cache-compress
    syslog-facility syslog-format syslog-tls-skip-verify
    fluentd-async fluentd-async-connect fluentd-async-reconnect-interval fluentd-buffer-limit fluentd-retry-wait
    fluentd-max-retries fluentd-sub-second-precision fluentd-request-ack fluentd-write-timeout
    gelf-compression-type gelf-compression-level gelf-tcp-max-reconnect gelf-tcp-reconnect-delay
    splunk-token splunk-source splunk-sourcetype splunk-index splunk-caname splunk-insecureskipverify splunk-format
    splunk-verify-connection splunk-gzip splunk-gzip-level
    loki-external-labels loki-batch-size loki-batch-wait loki-retries loki-timeout loki-min-backoff loki-max-backoff
    loki-tenant-id loki-relabel-config no-file keep-file
    awslogs-group awslogs-stream awslogs-create-group awslogs-datetime-format awslogs-multiline-pattern
    """)
  private static let logAddresses = words("syslog-address fluentd-address gelf-address splunk-url loki-url")
  private static let networkSchemes = words("tcp:// udp:// tcp+tls:// tls:// http:// https://")

  private static let limits = words(
    "as core cpu data fsize locks memlock msgqueue nofile nproc rss rttime sigpending stack")

  /// Each of these sysctls affects only its network namespace, and none changes which packets are routed or which
  /// addresses are used.
  private static let networkSysctls = words(
    """
    net.core.somaxconn net.unix.max_dgram_qlen net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports
    net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl
    net.ipv4.tcp_keepalive_probes net.ipv4.tcp_keepalive_time net.ipv4.tcp_max_syn_backlog net.ipv4.tcp_rmem
    net.ipv4.tcp_syncookies net.ipv4.tcp_tw_reuse net.ipv4.tcp_wmem net.ipv4.conf.all.src_valid_mark
    net.ipv6.conf.all.disable_ipv6 net.ipv6.conf.default.disable_ipv6 net.ipv6.conf.lo.disable_ipv6
    """)
  /// Each of these sysctls affects only its IPC namespace.
  private static let ipcSysctls = words(
    """
    kernel.msgmax kernel.msgmnb kernel.msgmni kernel.sem kernel.shm_rmid_forced kernel.shmall kernel.shmmax
    kernel.shmmni fs.mqueue.msg_max fs.mqueue.msgsize_max fs.mqueue.queues_max
    """)

  static func has(logOption name: String, _ value: String) -> Bool {
    // A region must be a plain name.
    if name == "awslogs-region" { return isWord(value, with: "-") }
    guard logAddresses.contains(name) else { return logOptions.contains(name) }
    if networkSchemes.contains(where: { value.utf8.starts(with: $0.utf8) }) { return true }
    // Allow only `host:port`. A Unix socket path would contain a slash.
    return isWord(value, with: ".-_:[]") && !value.lowercased().hasPrefix("unix")
  }

  /// With `rtprio` or `nice` above 0, a process can raise its priority until nothing else runs.
  static func has(limit name: String, _ value: String) -> Bool {
    guard isWord(name, with: "_") else { return false }
    let plain = String(name.lowercased().trimmingPrefix("rlimit_"))
    if ["rtprio", "nice"].contains(plain) { return value.fields(separatedBy: ":").allSatisfy { Int64($0) == 0 } }
    return limits.contains(plain)
  }

  /// A sysctl is allowed only in a namespace that belongs to the container or its group, since another container's
  /// namespace may be the host's. `mode` returns the value of a key such as `network_mode`, or an empty string.
  static func has(sysctl name: String, mode: (String) -> String) -> Bool {
    if networkSysctls.contains(name) {
      let network = mode("network_mode")
      // A name that could be the beginning of an ID does not count as a network of its own.
      let mayBeHost = network.lowercased() == "host" || network.allSatisfy(\.isHexDigit)
      return network.isEmpty || (isWord(network, with: "._-") && !mayBeHost)
    }
    if ipcSysctls.contains(name) { return ["", "private", "shareable", "none"].contains(mode("ipc_mode")) }
    return name == "kernel.domainname" && ["", "private"].contains(mode("uts_mode"))
  }

  /// Allows a group name or ID, but not Podman's keyword `keep-groups`.
  static func has(group name: String) -> Bool { isWord(name, with: "._-") && name != "keep-groups" }

  /// Allows a network name, or a container of this allocation. The names of those containers end with the allocation
  /// ID, which a job cannot choose.
  static func has(networkMode mode: String, in allocation: String) -> Bool {
    let prefix = "container:"
    guard mode.utf8.starts(with: prefix.utf8) else { return mode.isEmpty || isWord(mode, with: "._-") }
    let name = String(decoding: mode.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)
    return isWord(name, with: "._-") && (name.hasSuffix("-\(allocation)") || name == "nomad_init_\(allocation)")
  }

  /// Allows a device only in the container's own `/dev`, which no task can write to yet.
  static func has(deviceTarget path: String) -> Bool {
    isWord(path, with: "/._-+:=@,#") && path.path(below: "/dev") != nil && path.path(below: "/dev/shm") == nil
  }

  /// Whether files that tasks can change may be mounted at `path`. The excluded directories are reserved for the engine
  /// and the runtime.
  static func has(mountTarget path: String, isPodman: Bool) -> Bool {
    let parts = "/\(path)".canonicalPath.pathParts
    if parts.starts(with: ["dev", "shm"]) { return true }
    guard let top = parts.first else { return false }
    return !["dev", "proc", "sys"].contains(top) && !(isPodman && parts == ["etc"])
  }

  /// Whether `text` has only ASCII letters, digits and `punctuation`, and is not empty.
  private static func isWord(_ text: String, with punctuation: String) -> Bool {
    !text.isEmpty
      && text.unicodeScalars.allSatisfy {
        $0.isASCII && (Character($0).isLetter || Character($0).isNumber || punctuation.unicodeScalars.contains($0))
      }
  }

  private static func words(_ text: String) -> [String] { text.split(whereSeparator: \.isWhitespace).map(String.init) }
}
