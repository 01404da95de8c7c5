import Base
import JSON
import MessagePack

/// The records of a snapshot's state as JSON, so that people can read them without a server. Every record type is
/// shown, including those that this project does not model.
public enum SnapshotState {
  /// The state cannot be decoded; `at` is the byte offset of the record or header.
  public enum Failure: Error, Hashable, Sendable, CustomStringConvertible {
    case malformed(at: Int)

    public var description: String {
      switch self {
      case .malformed(let offset): "the state is malformed at byte \(offset)"
      }
    }
  }

  /// The table name of each record type.
  static let names: [UInt8: String] = [
    0: "Nodes", 1: "Jobs", 2: "Indexes", 3: "Evals", 4: "Allocs", 5: "TimeTable", 6: "PeriodicLaunches",
    7: "JobSummaries", 8: "VaultAccessors", 9: "JobVersions", 10: "Deployments", 11: "ACLPolicies", 12: "ACLTokens",
    13: "SchedulerConfig", 14: "ClusterMetadata", 15: "SITokenAccessors", 16: "ScalingPolicies", 17: "CSIPlugins",
    18: "CSIVolumes", 19: "ScalingEvents", 20: "EventSinks", 21: "ServiceRegistrations", 22: "Variables",
    23: "VariablesQuotas", 24: "RootKeyMeta", 25: "ACLRoles", 26: "ACLAuthMethods", 27: "ACLBindingRules",
    28: "NodePools", 29: "JobSubmissions", 30: "RootKeys", 31: "HostVolumes", 64: "Namespaces",
  ]

  /// Secrets are left out, because people paste this output into tickets.
  static let secrets: Set<String> = [
    "SecretID", "Secret", "LeaderACL", "KeyEncryptionKey", "OIDCClientSecret", "PemKey", "OneTimeSecretID",
    "MountFlags",
  ]
  static let hidden = JSONValue.string("<hidden>")

  /// Passes one indented JSON object to `output` in chunks: the archive's metadata, the header unless it is empty, and
  /// the tables in the order in which they first appear. An unknown type gets a table named `Type<number>`. Nothing is
  /// written if a record cannot be decoded. The archive is read again for tables whose records are not contiguous, so
  /// that memory holds only one record.
  public static func write(_ archive: Spool, _ metadata: SnapshotArchiveMetadata, to output: ([UInt8]) -> Void) throws {
    var json = JSONWriter(pretty: true)
    json.beginObject()
    json.name("SnapshotMeta")
    json.write(summary(of: metadata))
    var types = [UInt8]()
    var counts = [UInt8: Int]()
    try forEachRecord(in: archive) { type, reader in
      let value = try value(&reader, depth: 0)
      if let type {
        if counts[type] == nil { types.append(type) }
        counts[type, default: 0] += 1
      } else if value.object?.members.isEmpty == false {
        json.name("Header")
        json.write(value)
      }
    }
    while !types.isEmpty {
      // Each pass reads the whole archive. Once a pass has skipped a record of a table, that table is left for a later
      // pass.
      var recordsLeft = 0
      var skippedTypes = Set<UInt8>()
      try forEachRecord(in: archive) { type, reader in
        guard let type else { return }
        guard type == types.first, !skippedTypes.contains(type) else {
          _ = skippedTypes.insert(type)
          return
        }
        if recordsLeft == 0 {
          json.name(names[type] ?? "Type\(type)")
          json.beginArray()
          recordsLeft = counts[type] ?? 0
        }
        json.write(try value(&reader, depth: 0))
        recordsLeft -= 1
        if recordsLeft == 0 {
          json.endArray()
          types.removeFirst()
        }
        if json.byteCount > 64 << 10 { output(json.takeBytes()) }
      }
    }
    json.endObject()
    output(json.finish())
  }

  /// Whether the state has a node with one of these IDs. Throws if the archive cannot be read.
  public static func hasNode(among ids: Set<String>, in archive: Spool) throws -> Bool {
    var isFound = false
    try forEachRecord(in: archive) { type, reader in
      guard !isFound, let type, names[type] == "Nodes" else { return }
      isFound = ids.contains(try value(&reader, depth: 0)["ID"]?.string ?? "")
    }
    return isFound
  }

  private static func summary(of metadata: SnapshotArchiveMetadata) -> JSONValue {
    let servers = metadata.configuration.servers.map { server -> JSONValue in
      ["ID": .string(server.id), "Address": .string(server.address), "Suffrage": .string("\(server.suffrage)")]
    }
    return [
      "ID": .string(metadata.id), "Index": .unsigned(metadata.index.value), "Term": .unsigned(metadata.term.value),
      "Version": .integer(metadata.version), "Size": .integer(Int64(metadata.size)),
      "ConfigurationIndex": .unsigned(metadata.configurationIndex.value), "Configuration": .array(servers),
    ]
  }

  /// Calls `body` with the header, whose type is nil, and then with each record.
  private static func forEachRecord(
    in archive: Spool, _ body: (_ type: UInt8?, inout MessagePackReader) throws -> Void
  ) throws {
    var pending = [UInt8]()
    var consumedBytes = 0
    _ = try SnapshotArchive.read(archive) { chunk in
      pending.append(contentsOf: chunk)
      var start = 0
      while start < pending.count {
        let type = consumedBytes + start == 0 ? nil : pending[start]
        var reader = MessagePackReader(pending.bytes, at: type == nil ? start : start + 1)
        do {
          var record = MessagePackReader(try reader.skip())
          try body(type, &record)
        } catch WireError.truncated {
          break
        } catch is WireError {
          throw Failure.malformed(at: consumedBytes + start)
        }
        start = reader.offset
      }
      pending.removeFirst(start)
      consumedBytes += start
    }
    guard pending.isEmpty, consumedBytes > 0 else { throw Failure.malformed(at: consumedBytes) }
  }

  // MARK: Values

  private static func value(_ reader: inout MessagePackReader, depth: Int) throws(WireError) -> JSONValue {
    guard depth < MessagePack.nestingMax else { throw .malformed }
    switch try reader.peekKind() {
    case .nil:
      _ = try reader.readNil()
      return .null
    case .bool: return .bool(try reader.readBool())
    case .float: return .number(try reader.readDouble())
    case .integer:
      let value = try reader.readInteger(as: Int128.self)
      return Int64(exactly: value).map(JSONValue.integer) ?? .unsigned(UInt64(clamping: value))
    case .ext: return .string(try reader.readGoTime().text ?? "invalid time")
    case .raw: return text(try reader.readRaw())
    case .array:
      var elements: [JSONValue] = []
      for _ in 0..<(try reader.readArrayHeader()) { elements.append(try value(&reader, depth: depth + 1)) }
      return .array(elements)
    case .map:
      var members: [JSONObject.Member] = []
      for _ in 0..<(try reader.readMapHeader()) {
        let name = try key(&reader)
        let member = try value(&reader, depth: depth + 1)
        // The `Secrets` of a CSI volume are a map. Those of a task are a list, and only say where secrets are.
        let isSecret =
          (secrets.contains(name) || name == "Secrets" && member.object != nil) && member != .null
          && member != .string("")
        members.append(JSONObject.Member(name: name, value: isSecret ? hidden : member))
      }
      return .object(JSONObject(members: members))
    }
  }

  /// Map keys may be numbers, as in Go.
  private static func key(_ reader: inout MessagePackReader) throws(WireError) -> String {
    if try reader.peekKind() == .integer { return "\(try reader.readInteger(as: Int64.self))" }
    return try reader.readString()
  }

  /// Renders raw bytes as a time if they encode one, as text if they are valid UTF-8, and otherwise as base64.
  private static func text(_ raw: RawSpan) -> JSONValue {
    // Go's binary encoding of a time has 15 bytes.
    if raw.byteCount == 15, let text = GoTime(raw)?.text { return .string(text) }
    let bytes = raw.copy()
    if let text = String(validating: bytes, as: UTF8.self) { return .string(text) }
    return .string(Base64.encode(bytes.bytes))
  }
}
