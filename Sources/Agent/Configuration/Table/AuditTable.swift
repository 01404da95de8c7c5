import AgentSettings
import Audit
import Base
import Client
import JSON
import Server

extension SettingBlock {
  /// Nomad Enterprise's block `audit`. Its filters only leave lines out, so ignoring them loses nothing.
  static let audit = SettingBlock(
    [
      Setting("enabled", .overridableBoolean, optional: \.wantsAuditLog, "Default: on with ACLs."),
      Setting("sink", each: auditSink, "Where the lines go; there is one at most.") { configuration in
        let audit = configuration.agent.audit
        guard audit.isEnabled else { return .null }
        let sink: JSONValue = [
          "DeliveryGuarantee": "best-effort", "Format": "json", "Mode": .string("0" + String(audit.mode, radix: 8)),
          "Name": .string(audit.sinkName), "Path": .string(audit.path),
          "RotateBytes": .integer(Int64(audit.rotateBytes)),
          "RotateDuration": .integer(audit.rotateInterval.nanoseconds),
          "RotateMaxFiles": .integer(Int64(audit.rotateFiles)), "Type": "file",
        ]
        return [sink]
      }.shown(as: "Sinks"),
    ], ignoredWithWarning: ["filter"])

  private static let auditSink = SettingBlock([
    Setting("type", .auditType, "Only `file`."),
    Setting("format", .auditFormat, "Only `json`."),
    Setting("delivery_guarantee", .auditGuarantee, "Only `best-effort`; with `enforced` the agent does not start."),
    Setting("path", .auditPath, "The file. Default: `audit/audit.log` in the data directory."),
    Setting("mode", .fileMode, "The permissions of a new file. Default: `\"0600\"`."),
    Setting("rotate_bytes", .auditLimit, "Begin a new file at this size. Default: 10485760; 0: never."),
    Setting("rotate_duration", .durationShownAsText, "Also begin one after this time. Default: never."),
    Setting("rotate_max_files", .auditLimit, "Old files to keep. Default: 10; 0: all."),
  ])
}

extension AgentConfiguration {
  /// Decides whether there is an audit log, and reads its sink. The directories must be known.
  mutating func completeAudit(_ settings: Settings) throws(ConfigurationError) {
    var audit = AuditSettings()
    audit.path = (dataDirectory ?? serverDirectory ?? clientDirectory).map { $0 + "/audit/audit.log" } ?? ""
    let sinks = settings.labels["audit.sink", default: []].sorted()
    guard sinks.count <= 1 else {
      throw settings.invalidSetting(
        "audit has the sinks \(sinks.joined(separator: " and ")); keep one", "audit.enabled")
    }
    if let name = sinks.first, wantsAuditLog != false { try audit.read(sink: name, of: settings) }
    if wantsAuditLog == true, audit.path.isEmpty {
      throw settings.invalidSetting(
        "audit.enabled needs a file, and this agent has no data directory; add sink \"file\" { path = ... }",
        "audit.enabled")
    }
    audit.isEnabled = !audit.path.isEmpty && wantsAuditLog ?? (acl.isEnabled || !sinks.isEmpty)
    agent.audit = audit
    server.isAudited = audit.isEnabled
    client.isAudited = audit.isEnabled
  }
}

extension AuditSettings {
  fileprivate mutating func read(sink name: String, of settings: Settings) throws(ConfigurationError) {
    let block = "audit.sink.\(name)."
    // These three settings have only one valid value each, so they are checked but not stored.
    _ = try SettingType.auditType.value(at: block + "type", in: settings)
    _ = try SettingType.auditFormat.value(at: block + "format", in: settings)
    _ = try SettingType.auditGuarantee.value(at: block + "delivery_guarantee", in: settings)
    sinkName = name
    path = try SettingType.auditPath.value(at: block + "path", in: settings) ?? path
    mode = try SettingType.fileMode.value(at: block + "mode", in: settings) ?? mode
    rotateBytes = try SettingType.auditLimit.value(at: block + "rotate_bytes", in: settings) ?? rotateBytes
    rotateFiles = try SettingType.auditLimit.value(at: block + "rotate_max_files", in: settings) ?? rotateFiles
    rotateInterval = settings.duration(block + "rotate_duration") ?? rotateInterval
  }
}

extension SettingType where Value == String {
  fileprivate static var auditType: Self { text.checked { $0 == "file" ? nil : "{path} must be \"file\"" } }
  fileprivate static var auditFormat: Self { text.checked { $0 == "json" ? nil : "{path} must be \"json\"" } }

  fileprivate static var auditGuarantee: Self {
    text.checked {
      $0 == "best-effort"
        ? nil
        : "{path} asks for a protection that this agent cannot give: nomadd does not hold a change back until its line "
          + "is written; set it to \"best-effort\""
    }
  }

  fileprivate static var auditPath: Self {
    text.checked {
      $0.hasPrefix("/") && !$0.hasSuffix("/") && !$0.contains("\0")
        ? nil : "{path} must be the absolute path of a file, such as \"/var/log/nomadd/audit.log\""
    }
  }
}

extension SettingType where Value == Int {
  fileprivate static var auditLimit: Self { integerKeepingZero.within(0...Int.max, "0 or more") }
}

extension SettingType where Value == UInt32 {
  fileprivate static var fileMode: Self {
    SettingType<String>.text.converted { text throws(InvalidSettingValue) in
      guard let mode = UInt32(text, radix: 8), mode <= 0o777, mode & 0o600 == 0o600 else {
        throw InvalidSettingValue("{path} must be octal, and let the owner read and write, such as \"0640\"")
      }
      return mode
    } back: {
      "0" + String($0, radix: 8)
    }
  }
}
