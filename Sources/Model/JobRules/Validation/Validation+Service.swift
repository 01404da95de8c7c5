import Base
import JobSchema

extension Validation {
  /// Validates a group's services, and their consistency with its tasks' services.
  func errors(inServicesOf group: JobGroup) -> ErrorList {
    var list = ErrorList()
    let tasks = group.tasks
    let names = Set(tasks.map { $0.name })
    for (number, service) in group.services.enumerated() {
      list.add("Service[\(number)] \(service.name) validation failed", Self.errors(inService: service))
      for check in service.checks {
        let task = check.task
        list.add(
          "Check \(check.name) invalid: refers to non-existent task \(task)",
          if: !task.isEmpty && !names.contains(task))
      }
    }
    var known: Set<String> = []
    var duplicates: [String] = []
    for (owner, services) in [("group", group.services)] + tasks.map({ ($0.name, $0.services) }) {
      for service in services {
        let port = service.port
        let key = "\(owner)->\(service.name)" + (port.isEmpty ? "" : ":\(port)")
        if !known.insert(key).inserted, !duplicates.contains(key) { duplicates.append(key) }
      }
    }
    list.add("Services are not unique: [\(duplicates.sorted().joined(separator: " "))]", if: !duplicates.isEmpty)
    let providers = Set(group.allServices.map { $0.provider })
    list.add(
      "Multiple service providers used: task group services must use the same provider", if: providers.count > 1)
    return list
  }

  /// A check that runs a program needs a task to run it in.
  static func errors(inScriptChecksOf group: JobGroup) -> ErrorList {
    var list = ErrorList()
    for service in group.services {
      for check in service.checks where check.type == "script" && check.task.isEmpty {
        list.add(
          "Service [\(group.name)]->\(service.name) or Check \(check.name) "
            + "must specify task parameter")
      }
    }
    return list
  }

  func errors(inServicesOf task: JobTask, of group: JobGroup) -> ErrorList {
    var list = ErrorList()
    var known: Set<String> = []
    var portUses: [(label: String, service: String)] = []
    for (number, service) in task.services.enumerated() {
      let name = service.name
      let port = service.port
      list.add("service[\(number)] \(name.quoted) validation failed", Self.errors(inService: service))
      list.add("service \(name.quoted) is duplicate", if: !known.insert("\(name):\(port)").inserted)
      list.add(
        "service \(name.quoted) cannot have \"connect\" block, only services defined in a \"group\" block can",
        if: service.has(\.connect))
      if !port.isEmpty, service.addressMode != "driver" { portUses.append((port, name)) }
      var checks: Set<String> = []
      for check in service.checks {
        let name = check.name
        list.add("check \(name.quoted) is duplicate", if: !checks.insert(name).inserted)
        guard ["http", "tcp", "grpc"].contains(check.type) else { continue }
        let checkPort = check.port
        list.add("check \(name.quoted) is missing a port", if: checkPort.isEmpty && port.isEmpty)
        if !checkPort.isEmpty, check.addressMode != "driver" { portUses.append((checkPort, service.name)) }
      }
    }
    let networks = group.networks + task.resources.networks
    let ports = networks.flatMap(\.ports)
    let labels = Set(ports.map { $0.label })
    let missing = portUses.filter { !labels.contains($0.label) && Int($0.label) == nil }
    for label in Set(missing.map(\.label)).sorted() {
      let services = Set(missing.filter { $0.label == label }.map(\.service)).sorted().joined(separator: ", ")
      list.add("port label \(label.quoted) referenced by services \(services) does not exist")
    }
    return list
  }

  private static func errors(inService service: ServiceBlock) -> ErrorList {
    var list = ErrorList()
    let name = service.name
    list.add(
      "Service name must be valid per RFC 1123 and can contain only alphanumeric characters or dashes and must be "
        + "no longer than 63 characters: \(name.quoted)", if: !isHostName(name))
    let mode = service.addressMode
    list.add(
      "Service address_mode must be \"auto\", \"host\", or \"driver\"; not \(mode.quoted)",
      if: !["", "auto", "host", "driver", "alloc", "alloc_ipv6"].contains(mode))
    let provider = service.provider
    guard ["consul", "nomad"].contains(provider) else {
      list.add("Service provider must be \"consul\", or \"nomad\"; not \(provider.quoted)")
      return list
    }
    let kinds = ["", "connect-proxy", "mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway"]
    list.add(
      "Service \(name) kind must be one of consul service kind or empty",
      if: provider == "consul" && !kinds.contains(service.kind))
    list.add(errors(inConnectOf: service).texts)
    for check in service.checks {
      let subject = "Check \(check.name) invalid: "
      let types = provider == "nomad" ? ["tcp", "http"] : ["grpc", "tcp", "http", "script"]
      if let error = firstError(inCheck: check, types: types) {
        list.add(provider == "nomad" ? error : subject + error)
      } else if check.type != "script", check.port.isEmpty, service.port.isEmpty {
        list.add(subject + "check requires a port but neither check nor service \(name.quoted) have a port")
      }
    }
    return list
  }

  /// Returns only the first error.
  private static func firstError(inCheck check: CheckBlock, types: [String]) -> String? {
    let type = check.type
    guard types.contains(type) else {
      return "invalid check type (\(type.quoted)), must be one of \(types.joined(separator: ", "))"
    }
    if type == "http", check.path.isEmpty { return "http type must have http path" }
    if type == "script", check.command.isEmpty { return "a check of type script needs a command" }
    // Consul counts results only for the checks that it runs itself.
    let counts = [
      ("success_before_passing", check.successesBeforePassing),
      ("failures_before_critical", check.failuresBeforeCritical),
      ("failures_before_warning", check.failuresBeforeWarning),
    ]
    for (key, count) in counts where type == "script" && count > 0 {
      return "\(key) has no effect on a check of type script; remove it, or count in the script"
    }
    for (name, value) in [("Interval", check.interval), ("Timeout", check.timeout)] {
      let lower = name.lowercased()
      if value == .zero { return "missing required value \(lower). \(name) cannot be less than 1s" }
      if value < .seconds(1) { return "\(lower) (\(GoDuration.text(value))) cannot be lower than 1s" }
    }
    let status = check.initialStatus
    if !["", "passing", "warning", "critical"].contains(status) {
      return "invalid initial check state (\(status)), must be one of \"passing\", \"warning\", \"critical\" or empty"
    }
    let onUpdate = check.onUpdate
    if !["", "require_healthy", "ignore_warnings", "ignore"].contains(onUpdate) {
      return "unknown on_update \(onUpdate.quoted); use require_healthy, ignore_warnings or ignore"
    }
    if onUpdate == "ignore", check.has(\.checkRestart) {
      return "on_update value \(onUpdate.quoted) is not compatible with check_restart"
    }
    return nil
  }

  /// Whether the name is a valid DNS label. Each `${...}` counts as one letter, since only the client knows its value.
  private static func isHostName(_ name: String) -> Bool {
    var plain = ""
    var rest = Substring(name)
    while let start = rest.firstRange(of: "${"), let end = rest[start.upperBound...].firstIndex(of: "}") {
      plain += rest[..<start.lowerBound] + "x"
      rest = rest[rest.index(after: end)...]
    }
    plain += rest
    let bytes = Array(plain.utf8)
    return (1...63).contains(bytes.count) && bytes.first != UInt8(ascii: "-") && bytes.last != UInt8(ascii: "-")
      && bytes.allSatisfy { $0.isLetterOrDigit || $0 == UInt8(ascii: "-") }
  }
}
