import Workload

/// A field or a block that differs between two versions of a job, as a plan and the timeline tell it.
public struct SettingChange {
  private let name: String
  private let old: String, new: String

  /// The words for a job's blocks and fields where they differ from Compose's.
  private static let words = [
    "Template": "files", "VolumeMount": "volumes", "Volume": "volumes", "Network": "ports",
    "Meta[\(JobTask.transportsKey)]": "ports", "Meta[\(GroupSchedule.key)]": "schedule",
    "Service": "routes or check", "Meta[\(MountedFiles.metaKey)]": "files", "Meta[\(KeptPath.metaKey)]": "volumes",
    "args": "command", "Meta[\(ImageReference.metaKey)]": "build", "Meta[nomadd_after]": "depends_on",
    "Count": "instances", "MemoryMB": "reserved memory", "memory_hard_limit": "memory limit", "CPU": "reserved CPU",
    "MemoryMaxMB": "memory limit", "RestartPolicy": "restart", "Secret": "secrets",
    "ShutdownDelay": "delay before a stop", "KillTimeout": "stop_grace_period", "KillSignal": "stop_signal",
    "Meta[\(JobDefinition.restoreKey)]": "runs again after a restore",
    "Meta[nomadd_restart]": "runs again as in an earlier release",
  ]
  private static let units = [
    "Count": "", "CPU": " MHz", "MemoryMB": " MB", "MemoryMaxMB": " MB", "memory_hard_limit": " MB",
  ]

  /// `name` is that of Nomad's diff, such as `Env[DEBUG]`. A value is empty where the setting is absent.
  public init(_ name: String, from old: String = "", to new: String = "") {
    self.name = name
    self.old = old
    self.new = new
  }

  /// `variable DEBUG`, or `reserved memory`.
  public var noun: String {
    if name.hasPrefix("Env[") { return "variable " + name.dropFirst(4).dropLast() }
    let key = String(name.prefix { $0 != "[" })
    return Self.words[name] ?? Self.words[key] ?? key.lowercased()
  }

  /// ` from 400 to 160 MB`. Only numbers are shown, because a text could be a secret that was not recognised.
  public var values: String {
    Self.units[name].flatMap { old.isEmpty || new.isEmpty ? nil : " from \(old) to \(new)\($0)" } ?? ""
  }

  /// The noun with its values.
  public var text: String { noun + values }
}
