import Base
import JSON
import JobSchema

extension Validation {
  /// The deepest nesting of a task's `config` that clients decode.
  private static let configDepthMax = 16

  /// `disk` is the group's ephemeral disk size in MB.
  func errors(inTask task: JobTask, of group: JobGroup, disk: Int64) -> ErrorList {
    var list = ErrorList()
    let name = task.name
    list.add("Missing task name", if: name.isEmpty)
    list.add(
      "Task name cannot include slashes", if: name.utf8.contains { $0 == UInt8(ascii: "/") || $0 == UInt8(ascii: "\\") }
    )
    list.add("Task cannot be named \(name.quoted)", if: name == "." || name == "..")
    list.add("Task name cannot include null characters", if: name.utf8.contains(0))
    list.add("Task cannot be named \"alloc\"", if: name == "alloc")
    list.add(
      "Task name cannot include a colon, because the container engine could not mount the task's directory",
      if: ["docker", "podman"].contains(task.driver) && name.utf8.contains(UInt8(ascii: ":")))
    list.add("Missing task driver", if: task.driver.isEmpty)
    list.add("KillTimeout must be a positive value", if: task.killTimeout < .zero)
    list.add("ShutdownDelay must be a positive value", if: task.shutdownDelay < .zero)
    list.add(
      "Task config is nested more than \(Self.configDepthMax) levels deep",
      if: task.config.depth > Self.configDepthMax)
    list.nest(Self.errors(inResources: task.resources))
    list.nest(Self.errors(inLogs: task.logs, disk: disk))
    for (number, constraint) in task.constraints.enumerated() {
      let operand = constraint.operand
      if ["distinct_hosts", "distinct_property"].contains(operand) {
        list.add("Constraint \(number + 1) has disallowed Operand at task level: \(operand)")
      } else {
        list.add("Constraint \(number + 1) validation failed", errors(inConstraint: constraint))
      }
    }
    for (number, affinity) in task.affinities.enumerated() {
      list.add("Affinity \(number + 1) validation failed", errors(inAffinity: affinity))
    }
    list.nest(errors(inServicesOf: task, of: group))
    for (number, artifact) in task.artifacts.enumerated() {
      list.add("Artifact \(number + 1) validation failed", Self.errors(inArtifact: artifact))
    }
    list.add(Self.errors(inTemplates: task.templates).texts)
    if let file = task.dispatchPayload?.file, Self.escapes(file, depth: 2) {
      list.add("Dispatch Payload validation failed: destination escapes allocation directory")
    }
    if let hook = task.lifecycle?[json: \.hook].string {
      list.add("Lifecycle validation failed: no lifecycle hook provided", if: hook.isEmpty)
      list.add(
        "Lifecycle validation failed: invalid hook: \(hook)",
        if: LifecycleFields.Hook(rawValue: hook) == nil)
    }
    list.add(Self.errors(inMounts: task.volumeMounts, of: group).texts)
    for identity in task.identities {
      var errors = ErrorList()
      errors.add("ttl must be >= 0", if: identity.lifetime < .zero)
      errors.add(
        "file parameter must be true in order to specify filepath",
        if: !identity.path.isEmpty && !identity.isInFile)
      list.add("Identity \(identity.name.quoted) is invalid", errors)
    }
    for action in task.actions {
      var errors = ErrorList()
      let name = action.name
      let isPlain = name.utf8.allSatisfy { $0.isLetterOrDigit || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_") }
      errors.add("invalid name '\(name)'", if: name.isEmpty || !isPlain)
      errors.add("command cannot be empty", if: action.command.isEmpty)
      list.add("Action \(name) validation failed", errors)
    }
    list.add(Self.errors(inSecretsOf: task).texts)
    return list
  }

  private static func errors(inResources resources: RequestedResources) -> ErrorList {
    var list = ErrorList()
    let cpu = resources[exact: \.cpu]
    let cores = resources[exact: \.cores]
    let memory = resources[exact: \.memoryMB]
    let memoryMax = resources[exact: \.memoryMaxMB]
    list.add("Task can only ask for 'cpu' or 'cores' resource, not both.", if: cpu > 0 && cores > 0)
    var least = ErrorList()
    least.add("minimum CPU value is 1; got \(cpu)", if: cores == 0 && cpu < 1)
    least.add("minimum MemoryMB value is 10; got \(memory)", if: memory < 10)
    list.nest(least)
    // -1 means unlimited.
    list.add(
      "MemoryMaxMB value (\(memoryMax)) should be larger than MemoryMB value (\(memory))",
      if: memoryMax != 0 && memoryMax != -1 && memoryMax < memory)
    let secrets = resources[exact: \.secretsMB]
    list.add(
      "SecretsMB value (\(secrets)) cannot be larger than MemoryMB value (\(memory))", if: secrets > max(0, memory))
    list.add("SecretsMB value (\(secrets)) cannot be negative", if: secrets < 0)
    list.add("Cores value (\(cores)) cannot be negative", if: cores < 0)
    for (number, device) in resources.devices.enumerated() {
      var errors = ErrorList()
      errors.add(
        "device name must be given as one of the following: type, vendor/type, or vendor/type/name",
        if: device.name.isEmpty)
      for (number, constraint) in device.constraints.enumerated() where constraint.operand.hasPrefix("distinct_") {
        errors.add("Constraint \(number + 1) validation failed: using unsupported operand \(constraint.operand.quoted)")
      }
      list.add("device \(number + 1) failed validation", errors)
    }
    if let affinity = resources.numa?.affinity {
      list.add(
        "numa affinity must be one of none, prefer, or require",
        if: !["", "none", "prefer", "require"].contains(affinity))
    }
    return list
  }

  private static func errors(inLogs logs: JobBlock<LogFields>, disk: Int64) -> ErrorList {
    var list = ErrorList()
    guard !logs.isDisabled else { return list }
    let files = logs[exact: \.files]
    let size = logs[exact: \.fileMB]
    list.add("minimum number of files is 1; got \(files)", if: files < 1)
    list.add("minimum file size is 1MB; got \(size)", if: size < 1)
    let (all, overflow) = files.multipliedReportingOverflow(by: size)
    list.add(
      "log storage (\(all) MB) must be less than requested disk capacity (\(disk) MB)",
      if: list.isEmpty && (overflow || all > disk))
    return list
  }

  private static func errors(inArtifact artifact: ArtifactBlock) -> ErrorList {
    var list = ErrorList()
    list.add("source must be specified", if: artifact.source.isEmpty)
    let mode = artifact.mode
    list.add(
      "invalid artifact mode \(mode.quoted); must be one of: any, file, dir",
      if: !["any", "file", "dir"].contains(mode))
    list.add("destination escapes allocation directory", if: escapes(artifact.destination, depth: 1))
    if let checksum = artifact.options["checksum"] {
      list.add(firstError(inChecksum: checksum).map { [$0] } ?? [])
    }
    return list
  }

  private static func firstError(inChecksum text: String) -> String? {
    // Values that the client interpolates are not validated.
    guard !text.contains("${") else { return nil }
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2 else { return "checksum must be given as \"type:value\"; got \(text.quoted)" }
    if let wrong = parts[1].first(where: { $0.hexDigitValue == nil }) {
      return "invalid checksum: '\(wrong)' is not a hexadecimal digit"
    }
    guard parts[1].utf8.count % 2 == 0 else { return "invalid checksum: encoding/hex: odd length hex string" }
    let lengths = ["md5": 16, "sha1": 20, "sha256": 32, "sha512": 64]
    guard let length = lengths[String(parts[0])] else { return "unsupported checksum type: \(parts[0])" }
    let given = parts[1].utf8.count / 2
    return given == length ? nil : "invalid \(parts[0]) checksum: \(given) bytes instead of \(length)"
  }

  private static func errors(inTemplates templates: [TemplateBlock]) -> ErrorList {
    var list = ErrorList()
    var numbers: [String: Int] = [:]
    for (index, template) in templates.enumerated() {
      list.add("Template \(index + 1) validation failed", errors(inTemplate: template))
      let destination = template.destination
      if let earlier = numbers[destination] {
        list.add("Template \(index + 1) has same destination as \(earlier)")
      } else {
        numbers[destination] = index + 1
      }
    }
    return list
  }

  private static func errors(inTemplate template: TemplateBlock) -> ErrorList {
    var list = ErrorList()
    list.add(
      "Must specify a source path or have an embedded template",
      if: template.source.isEmpty && template.data.isEmpty)
    let destination = template.destination
    list.add("Must specify a destination for the template", if: destination.isEmpty)
    list.add("destination escapes allocation directory", if: escapes(destination, depth: 1))
    switch template.changeMode {
    case "noop", "restart": break
    case "signal":
      list.add("Must specify signal value when change mode is signal", if: template.changeSignal.isEmpty)
      list.add("cannot use signals with env var templates", if: template.setsEnvironment)
    case "script":
      list.add(
        "must specify change script configuration value when change mode is script", if: !template.has(\.changeScript))
    default: list.add("Invalid change mode. Must be one of the following: noop, signal, script, restart")
    }
    list.add("Must specify positive splay value", if: template.splay < .zero)
    let permissions = template.permissions
    list.add(
      "Failed to parse \(permissions.quoted) as octal: strconv.ParseUint: parsing \(permissions.quoted): "
        + "invalid syntax", if: !permissions.isEmpty && UInt16(permissions, radix: 8) == nil)
    if let wait = template.wait, let least = wait.least, let most = wait.most {
      list.add("wait min \(GoDuration.text(least)) is greater than max \(GoDuration.text(most))", if: least > most)
    }
    return list
  }

  private static func errors(inMounts mounts: [MountBlock], of group: JobGroup) -> ErrorList {
    var list = ErrorList()
    for (number, mount) in mounts.enumerated() {
      let volume = mount.volume
      list.add(
        "Volume Mount (\(number)) references undefined volume \(volume)", if: group[json: \.volumes][volume] == nil)
      var errors = ErrorList()
      let mode = mount.propagation
      errors.add(
        "volume mount has an invalid propagation mode: \(mode.quoted)",
        if: !["", "private", "host-to-task", "bidirectional"].contains(mode))
      errors.add("the volume mount needs a destination", if: mount.destination.isEmpty)
      if !errors.isEmpty { list.add("Volume Mount (\(number)) is invalid: \"\(errors.text)\"") }
    }
    return list
  }

  /// Whether a path that starts `depth` levels below the allocation directory escapes it. Absolute paths start there
  /// too.
  static func escapes(_ path: String, depth: Int) -> Bool {
    var depth = depth
    // Split by bytes, as the kernel does. Swift would join a slash and a combining mark into one other character.
    for part in path.utf8.split(separator: UInt8(ascii: "/")) where !part.elementsEqual(".".utf8) {
      depth += part.elementsEqual("..".utf8) ? -1 : 1
      if depth < 0 { return true }
    }
    return false
  }
}

extension UInt8 {
  var isLetterOrDigit: Bool { (0x30...0x39).contains(self) || (0x61...0x7A).contains(self | 0x20) }
}

extension JSONValue {
  /// The nesting depth of arrays and objects; 0 for a scalar.
  fileprivate var depth: Int {
    guard let values = array ?? object?.members.map(\.value) else { return 0 }
    return 1 + values.reduce(0) { max($0, $1.depth) }
  }
}
