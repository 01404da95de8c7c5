import Workload

/// A task's device request, and which kinds of device satisfy it.
struct DeviceDemand {
  let name: String
  let count: Int
  private let constraints: [Constraint]
  /// The IDs that each constraint on `${device.ids}` allows.
  private let instanceLists: [Set<String>]
  private let affinities: [Affinity]

  init(_ request: RequestedDevice) {
    name = request.name
    count = request.has(\.count) ? request.count : 1
    func namesInstances(_ constraint: Constraint) -> Bool {
      constraint.left == "${device.ids}" && constraint.operand.hasPrefix("set_contains")
    }
    constraints = request.constraints.filter { !namesInstances($0) }
    instanceLists = request.constraints.filter(namesInstances).map {
      Set($0.right.split(separator: ",").map { String($0.trimmingSpaces) })
    }
    affinities = request.affinities
  }

  var hasAffinities: Bool { !affinities.isEmpty }

  /// The estimated time to check one node, in nanoseconds, for `WorkBudget`.
  var cost: Int { (constraints + affinities.map(\.condition)).reduce(1000) { $0 + 1000 + Condition($1).cost } }

  func accepts(_ stock: NodeKind.DeviceInventory) -> Bool { accepts(stock.kind, stock.attributes) }

  func accepts(_ kind: DeviceKind, _ attributes: NameMap<DeviceAttribute>) -> Bool {
    // As in Nomad, a request for no device is never placed.
    count > 0 && kind.matches(name) && constraints.allSatisfy { DeviceCondition($0, kind, attributes).isSatisfied }
  }

  func accepts(instance id: String) -> Bool { instanceLists.allSatisfy { $0.contains(id) } }

  /// Affinity score of this kind of device, from -1 to 1.
  func preference(for kind: DeviceKind, _ attributes: NameMap<DeviceAttribute>) -> Double {
    let weights = affinities.reduce(0) { $0 + abs($1.weight) }
    guard weights > 0 else { return 0 }
    let matching = affinities.filter { DeviceCondition($0.condition, kind, attributes).isSatisfied }
    return Double(matching.reduce(0) { $0 + $1.weight }) / Double(weights)
  }
}

/// A condition on device attributes, whose numbers have units.
private struct DeviceCondition {
  let isSatisfied: Bool

  init(_ constraint: Constraint, _ kind: DeviceKind, _ attributes: NameMap<DeviceAttribute>) {
    let left = Self.value(constraint.left, kind, attributes)
    let right = Self.value(constraint.right, kind, attributes)
    switch constraint.operand {
    case "is_set": isSatisfied = left != nil
    case "is_not_set": isSatisfied = left == nil
    case "<", "<=", ">", ">=", "=", "==", "is", "!=", "not":
      isSatisfied = Self.compare(left, constraint.operand, right)
    default:
      // Patterns, versions and sets apply to strings.
      isSatisfied = Condition(constraint).isSatisfied(Self.text(left), Self.text(right))
    }
  }

  private static func value(
    _ text: String, _ kind: DeviceKind, _ attributes: NameMap<DeviceAttribute>
  ) -> DeviceAttribute? {
    guard text.hasPrefix("${") else { return DeviceAttribute(text) }
    switch text.dropFirst(2).prefix(while: { $0 != "}" }) {
    case "device.vendor": return .text(kind.vendor)
    case "device.type": return .text(kind.type)
    case "device.model": return .text(kind.name)
    case let name where name.hasPrefix("device.attr."): return attributes[String(name.dropFirst(12))]
    default: return nil
    }
  }

  private static func text(_ value: DeviceAttribute?) -> String? {
    switch value {
    case .text(let text): text
    case .flag(let flag): "\(flag)"
    case .number(let number, let unit):
      number == number.rounded() ? "\(Int64(clamping: number))\(unit)" : "\(number)\(unit)"
    case nil: nil
    }
  }

  /// Values of different kinds cannot be compared; only `!=` holds for them.
  private static func compare(_ left: DeviceAttribute?, _ operand: String, _ right: DeviceAttribute?) -> Bool {
    let order: Int?
    switch (left, right) {
    case (.number(let a, let unit)?, .number(let b, let other)?):
      order = DeviceUnit(unit).flatMap { x in
        DeviceUnit(other).flatMap { y in x.quantity == y.quantity ? sign(a * x.factor, b * y.factor) : nil }
      }
    case (.text(let a)?, .text(let b)?): order = a == b ? 0 : a.utf8.lexicographicallyPrecedes(b.utf8) ? -1 : 1
    case (.flag(let a)?, .flag(let b)?):
      // Different booleans are unequal, but neither is less than the other.
      order = a == b ? 0 : ["=", "==", "is", "!=", "not"].contains(operand) ? 1 : nil
    default: order = nil
    }
    guard let order else { return (operand == "!=" || operand == "not") && left != right }
    switch operand {
    case "<": return order < 0
    case "<=": return order <= 0
    case ">": return order > 0
    case ">=": return order >= 0
    case "!=", "not": return order != 0
    default: return order == 0
    }
  }

  private static func sign(_ a: Double, _ b: Double) -> Int { a == b ? 0 : a < b ? -1 : 1 }
}

extension DeviceAttribute {
  /// As written in a job: `10 GiB`, `true`, `x`.
  fileprivate init(_ text: String) {
    let number = text.prefix { "0123456789.-+eE".contains($0) }
    let unit = text.dropFirst(number.count).trimmingSpaces
    if let value = Double(number), DeviceUnit(String(unit)) != nil {
      self = .number(value, unit: String(unit))
    } else if text == "true" || text == "false" {
      self = .flag(text == "true")
    } else {
      self = .text(text)
    }
  }
}

extension Int64 {
  fileprivate init(clamping value: Double) {
    self = value >= 0x1p63 ? .max : value < -0x1p63 ? .min : Int64(value)
  }
}
