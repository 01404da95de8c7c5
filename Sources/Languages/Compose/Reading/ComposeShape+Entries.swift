import Base

/// The rules for entries of ports, mounts and the like, and what makes two of them the same when files are merged.
extension ComposeShape {
  /// The parts of `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, or of the long form. Those that are not given are empty.
  static func parts(ofPort entry: ComposeValue) -> (address: String, published: String, target: String, kind: String) {
    func part(_ key: String) -> String { entry.peek(key)?.text ?? "" }
    guard let (ports, kind) = entry.text?.cut(at: "/") else {
      return (part("host_ip"), part("published"), part("target"), part("protocol"))
    }
    var parts = ports.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    let (target, published) = (parts.popLast() ?? "", parts.popLast() ?? "")
    return (parts.joined(separator: ":").trimmed { $0 == "[" || $0 == "]" }, published, target, kind ?? "")
  }

  static func identity(ofPort entry: ComposeValue) -> String {
    let (address, published, target, kind) = parts(ofPort: entry)
    return "\(address.isEmpty ? "0.0.0.0" : address) \(published) \(target) \(kind.isEmpty ? "tcp" : kind)"
  }

  static func check(port entry: ComposeValue) throws {
    let (address, published, target, kind) = parts(ofPort: entry)
    func width(_ range: String, from least: UInt16) throws -> UInt16 {
      let (head, tail) = range.cut(at: "-")
      guard let first = UInt16(head), let last = UInt16(tail ?? head), least <= first, first <= last else {
        throw entry.expected("ports from 1 to 65535, as in 8080:80")
      }
      return last - first
    }
    let inner = try width(target, from: 1)
    guard try published.isEmpty || width(published, from: 0) == inner || inner == 0 else {
      throw entry.expected("two ranges of ports that are equally long")
    }
    guard address.isEmpty || IPAddress(address) != nil else { throw entry.expected("an IP address before the ports") }
    guard entry.text == nil || kind.isEmpty || kind.isOne(of: "tcp udp sctp") else {
      throw entry.expected("tcp or udp after the slash, in lower case")
    }
  }

  static func target(ofMount entry: ComposeValue) -> String {
    (entry.peek("target")?.text ?? entry.text?.fields(":").prefix(2).last ?? "").normalizedPath
  }

  static func check(mount entry: ComposeValue) throws {
    guard let parts = entry.text?.split(separator: ":", omittingEmptySubsequences: false) else {
      guard entry.peek("target")?.text?.isEmpty == false else { throw entry.expected("a target for this mount") }
      guard entry.peek("type")?.text != "bind" || entry.peek("source")?.text?.isEmpty == false else {
        throw entry.expected("a source for this mount")
      }
      return
    }
    guard parts.count <= 3, !parts.contains("") else { throw entry.expected("SOURCE:TARGET or SOURCE:TARGET:OPTIONS") }
    let options = parts.dropFirst(2).flatMap { $0.split(separator: ",") }
    if options.contains("ro"), options.contains("rw") { throw entry.expected("either ro or rw") }
  }

  /// For an entry of `secrets` or `configs`, whose file is in `folder` unless it has a target.
  static func target(ofFile entry: ComposeValue, in folder: String) -> String {
    entry.peek("target")?.text ?? folder + ((entry.peek("source") ?? entry).text ?? "")
  }

  static func check(tmpfs list: ComposeValue) throws {
    var targets: Set<String> = []
    for entry in list.elements where !targets.insert((entry.text ?? "").cut(at: ":").head).inserted {
      throw ComposeError("tmpfs already has an entry for this path.", at: entry.place)
    }
  }

  static func check(watch entry: ComposeValue) throws {
    if entry.peek("path")?.text == "" { throw entry.expected("a path to watch") }
  }

  static func check(ssh keys: ComposeValue) throws {
    for (name, key) in keys.members where keys.wasList && key.text == nil && name != "default" {
      throw key.expected("default or NAME=PATH")
    }
  }

  /// For a declared secret or config.
  static func require(oneOf sources: String, in value: ComposeValue) throws {
    try requireOneName(in: value)
    let given = sources.fields(" ").count { value.peek($0) != nil }
    guard given > 1 || given == 0 && !isExternal(value) && value.peek("driver") == nil else { return }
    throw value.expected("exactly one of \(sources.fields(" ").joined(separator: ", "))")
  }

  static func check(declaredVolume value: ComposeValue) throws {
    guard isExternal(value) else { return }
    for (name, other) in value.members where !name.isOne(of: "name external") && !name.hasPrefix("x-") {
      throw ComposeError("An external volume has no \(name). Remove one of the two.", at: other.place)
    }
    try requireOneName(in: value)
  }

  static func requireOneName(in value: ComposeValue) throws {
    if let inner = value.peek("external")?.peek("name"), let outer = value.peek("name"), inner.text != outer.text {
      throw inner.expected("only one name")
    }
  }

  private static func isExternal(_ value: ComposeValue) -> Bool {
    value.peek("external").map { $0.isTrue || $0.text == nil } ?? false
  }
}
