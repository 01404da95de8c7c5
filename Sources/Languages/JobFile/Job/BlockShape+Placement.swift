import JSON

extension BlockShape {
  static let constraint = BlockShape(
    "Constraint",
    [
      .text("attribute", "LTarget").zero, .text("value", "RTarget").zero, .text("operator", "Operand"),
      .text("version", "version"), .text("semver", "semver"), .text("regexp", "regexp"),
      .text("set_contains", "set_contains"), .text("distinct_property", "distinct_property"),
      .flag("distinct_hosts", "distinct_hosts"),
      // Accepted but ignored.
      .text("set_contains_any", "ignored"), .text("set_contains_all", "ignored"), .text("is_set", "ignored"),
      .text("is_not_set", "ignored"),
    ]
  ) { _, _, constraint in
    constraint.shorten(["version", "semver", "regexp", "set_contains"])
    if let property = constraint["distinct_property"]?.string {
      constraint.set("Operand", "distinct_property")
      constraint.set("LTarget", .string(property))
    }
    if let flag = constraint["distinct_hosts"]?.bool {
      constraint.set("Operand", "distinct_hosts")
      constraint.set("RTarget", flag ? "true" : "false")
    }
    if constraint["Operand"] == .null { constraint.set("Operand", "=") }
  }

  static let affinity = BlockShape(
    "Affinity",
    [
      .text("attribute", "LTarget").zero, .text("value", "RTarget").zero, .text("operator", "Operand"),
      .integer("weight"), .text("version", "version"), .text("semver", "semver"), .text("regexp", "regexp"),
      .text("set_contains", "set_contains"), .text("set_contains_any", "set_contains_any"),
      .text("set_contains_all", "set_contains_all"),
    ]
  ) { _, _, affinity in
    affinity.shorten(["version", "semver", "regexp", "set_contains", "set_contains_any", "set_contains_all"])
    if affinity["Operand"] == .null { affinity.set("Operand", "=") }
  }

  static let spread = BlockShape(
    "Spread",
    [
      .text("attribute").zero, .integer("weight"),
      .blocks("target", "SpreadTarget", BlockShape("SpreadTarget", label: "Value", [.integer("percent").zero])),
    ])

  static let volume = BlockShape(
    "VolumeRequest", label: "Name",
    [
      .text("type").zero, .text("source").zero, .flag("read_only").zero, .flag("sticky").zero,
      .text("access_mode").zero, .text("attachment_mode").zero, .flag("per_alloc").zero,
      .block(
        "mount_options", BlockShape("CSIMountOptions", [.text("fs_type", "FSType").zero, .texts("mount_flags")])),
    ])

  static let network = BlockShape(
    "NetworkResource",
    [
      .text("mode").zero, .text("device").zero, .text("cidr", "CIDR").zero, .managed("IP", .text).zero,
      .block("dns", "DNS", BlockShape("DNSConfig", [.texts("servers"), .texts("searches"), .texts("options")])),
      .managed("ReservedPorts", .blocks(port)), .managed("DynamicPorts", .blocks(port)),
      .text("hostname").zero, .integer("mbits", "MBits"),
      .block("cni", "CNI", BlockShape("CNIConfig", [.argumentMap("args")])), .blocks("port", "ports", port),
    ]
  ) { _, _, network in
    guard let ports = network["ports"]?.array else { return }
    let reserved = ports.filter { ($0["Value"]?.integer ?? 0) > 0 }
    let dynamic = ports.filter { ($0["Value"]?.integer ?? 0) <= 0 }
    if !reserved.isEmpty { network.set("ReservedPorts", .array(reserved)) }
    if !dynamic.isEmpty { network.set("DynamicPorts", .array(dynamic)) }
  }

  static let port = BlockShape(
    "Port", label: "Label",
    [
      .integer("static", "Value").zero, .integer("to").zero, .text("host_network").zero, .flag("ignore_collision").zero,
    ])

  static let resources = BlockShape(
    "Resources",
    [
      .integer("cpu", "CPU"), .integer("cores"), .integer("memory", "MemoryMB"), .integer("memory_max", "MemoryMaxMB"),
      .integer("disk", "DiskMB"), .blocks("network", "Networks", network), .blocks("device", "Devices", device),
      .block("numa", "NUMA", BlockShape("NUMAResource", [.text("affinity").zero, .texts("devices")])),
      .integer("secrets", "SecretsMB"), .integer("iops", "IOPS"),
    ])

  static let device = BlockShape(
    "RequestedDevice", label: "Name",
    [
      .integer("count"), .blocks("constraint", "Constraints", constraint),
      .blocks("affinity", "Affinities", affinity),
    ])

  static let groupScaling = BlockShape(
    "ScalingPolicy", scalingFields + [.integer("max").required, .text("type")]
  ) { decoder, block, scaling in
    if let type = scaling["Type"]?.string, type != "horizontal" {
      decoder.note(
        "Invalid group scaling type", "task group scaling policy had invalid type: \"\(type)\"",
        block.range(of: "type"))
    }
    scaling.set("Type", "horizontal")
  }

  static let taskScaling = BlockShape(
    "ScalingPolicy", label: "label", scalingFields + [.integer("max"), .text("type")]
  ) { decoder, block, scaling in
    switch scaling["label"]?.string {
    case "cpu": scaling.set("Type", "vertical_cpu")
    case "mem": scaling.set("Type", "vertical_mem")
    default:
      decoder.note(
        "Invalid scaling policy name", "scaling policy name must be \"cpu\" or \"mem\"",
        block.labels.first?.range ?? block.header)
    }
  }

  private static let scalingFields: [Field] = [
    .flag("enabled"), .integer("min"), .free("policy"), .managed("ID", .text).zero, .managed("Namespace", .text).zero,
    .managed("Target"), .managed("CreateIndex", .integer).zero, .managed("ModifyIndex", .integer).zero,
  ]
}

extension JSONObject {
  /// `version = ">= 1"` is short for an operator and a value; the last one wins.
  fileprivate mutating func shorten(_ operators: [String]) {
    for name in operators {
      guard let value = self[name]?.string else { continue }
      set("Operand", .string(name))
      set("RTarget", .string(value))
    }
  }
}
