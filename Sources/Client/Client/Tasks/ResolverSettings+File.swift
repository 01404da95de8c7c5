import Base
import Workload

/// Resolvers as files in the format of resolv.conf(5).
extension ResolverSettings {
  /// Reads a `resolv.conf`. As in the C library, the last `search` or `domain` counts, and unknown lines are skipped.
  public init(file: String) {
    self.init()
    for line in file.split(whereSeparator: \.isNewline) {
      let words = line.split(whereSeparator: \.isWhitespace).prefix { $0.first != "#" && $0.first != ";" }
      let values = words.dropFirst().map(String.init)
      switch words.first {
      case "nameserver": servers += values.prefix(1)
      case "search", "domain": searches = values
      case "options": options += values
      default: break
      }
    }
  }

  /// The text of a `resolv.conf`; empty if nothing is set.
  public var file: String {
    var text = servers.map { "nameserver \($0)\n" }.joined()
    for (word, values) in [("search", searches), ("options", options)] where !values.isEmpty {
      text += "\(word) \(values.joined(separator: " "))\n"
    }
    return text
  }

  /// These settings, with each of the three lists taken from `other` where it is empty here.
  public func completed(by other: ResolverSettings) -> ResolverSettings {
    var result = self
    if servers.isEmpty { result.servers = other.servers }
    if searches.isEmpty { result.searches = other.searches }
    if options.isEmpty { result.options = other.options }
    return result
  }

  /// The host's settings for use in another network namespace, where nothing listens on the host's loopback addresses.
  /// If no other server is left, those of the first of `upstreams` that has any take their place.
  public func withoutLoopback(upstreams: [ResolverSettings]) -> ResolverSettings {
    let lists = ([self] + upstreams).map { settings in
      settings.servers.filter { IPAddress($0).map { !$0.isLoopback && !$0.isUnspecified } ?? false }
    }
    var result = self
    result.servers = lists.first { !$0.isEmpty } ?? []
    return result
  }
}

extension TaskSpecification {
  /// The path of the task's own `resolv.conf` in `files`. Containers and chrooted tasks see it as `/etc/resolv.conf`.
  public static let resolverPath = "resolv.conf"

  private static let resolverBytesMax = 64 << 10

  /// The task's `resolv.conf` is parsed on the event loop, and a template can write it.
  func checkResolverSize() throws(TaskFailure) {
    for file in files where file.path == Self.resolverPath && file.bytes.count > Self.resolverBytesMax {
      throw TaskFailure(.setup, "the task's resolv.conf exceeds \(Self.resolverBytesMax) bytes; shorten it")
    }
  }

  /// Whether `files` contains a `resolv.conf` for the task.
  public var hasResolver: Bool { files.contains { $0.path == Self.resolverPath } }

  /// What the task's own `resolv.conf` says; nil if it has none. Setting it writes, or removes, that entry of `files`.
  public var resolver: ResolverSettings? {
    get {
      let file = files.first { $0.path == Self.resolverPath }
      return file.map { ResolverSettings(file: String(decoding: $0.bytes, as: UTF8.self)) }
    }
    set {
      let index = files.firstIndex { $0.path == Self.resolverPath }
      if let index { files.remove(at: index) }
      guard let newValue else { return }
      files.insert(File(path: Self.resolverPath, bytes: Array(newValue.file.utf8)), at: index ?? 0)
    }
  }

  /// Gives the task name servers that it can reach. `host` is the host's `resolv.conf`, and `upstreams` are the servers
  /// to which a resolver on the host's loopback addresses forwards.
  ///
  /// Any setting that the group's `dns` block and its network omit is taken from the host. Without either, a task gets
  /// a file only if the host's file does not work in the group's network and no container engine creates one.
  public mutating func completeResolver(host: ResolverSettings, upstreams: [ResolverSettings]) {
    let fileSystem = DriverCapabilities(of: driver).fileSystem
    let reachable = host.withoutLoopback(upstreams: upstreams)
    let isOnHostNetwork = fileSystem == .image ? config["network_mode"] == .text("host") : network == nil
    let inherited = isOnHostNetwork ? host : reachable
    if let own = resolver {
      resolver = own.completed(by: inherited)
    } else if fileSystem == .chroot, inherited != host {
      resolver = inherited
    }
  }
}
