/// Map functions, more list functions, and `scratch`.
extension TemplateFunction {
  /// These mutate the map passed as their first argument.
  static let mutators: Set = [
    "sprig_set", "sprig_unset", "sprig_merge", "sprig_mergeOverwrite", "sprig_mustMerge", "sprig_mustMergeOverwrite",
  ]

  static let collections: Table = [
    "scratch": Self(0) { _, _ in scratchPad },
    "sprig_set": Self(3) { given, _ throws(TemplateError) in try given[0].setting(given[2], at: [given[1].string()]) },
    "sprig_unset": keys(areKept: false), "sprig_omit": keys(areKept: false), "sprig_pick": keys(areKept: true),
    "sprig_values": Self(1) { given, _ throws(TemplateError) in .list(try given[0].map().ordered.map(\.value)) },
    "sprig_pluck": Self(1, to: .max) { given, run throws(TemplateError) in
      // Each map hashes the key anew.
      for _ in given.dropFirst() { try run.charge(for: given[0], byteCost: 8) }
      return .list(
        try given.dropFirst().map { map throws(TemplateError) in try map.map()[given[0].string()] }.compactMap(\.self))
    },
    "sprig_dig": Self(3, to: .max) { given, _ throws(TemplateError) in
      var value = given.last
      for key in given.dropLast(2) { value = try value?.map()[key.string()] }
      return value ?? given[given.count - 2]
    },
    "sprig_merge": merge(overwrites: false), "mergeMap": merge(overwrites: false),
    "sprig_mergeOverwrite": merge(overwrites: true), "mergeMapWithOverride": merge(overwrites: true),
    "explodeMap": Self(1) { given, run throws(TemplateError) in
      var result = TemplateValue.map([:])
      let map = try given[0].map()
      try run.charge(map.count, times: map.count)
      for (key, value) in map.ordered { result = try result.setting(value, at: split(key, at: "/", &run)[...]) }
      return result
    },
    "splitToMap": strings(3) { given, run throws(TemplateError) in
      var map: [String: TemplateValue] = [:]
      for pair in try split(given[2].trimmed(), at: given[0], &run) {
        let parts = try split(pair, at: given[1], &run)
        if parts.count > 1 { map[parts[0]] = .string(parts.dropFirst().joined(separator: given[1])) }
      }
      return .map(map)
    },
    "sprig_split": strings(2) { given, run throws(TemplateError) in numbered(try split(given[1], at: given[0], &run)) },
    "sprig_splitn": Self(3) { given, run throws(TemplateError) in
      let separator = try given[0].string()
      let count = Int(clamping: try given[1].integer())
      let parts = try split(given[2].string(), at: separator, &run)
      guard count > 0, count < parts.count else { return numbered(count == 0 ? [] : parts) }
      let last: String = parts[(count - 1)...].joined(separator: separator)
      return numbered(Array(parts[..<(count - 1)]) + [last])
    },
    "sprig_without": Self(1, to: .max) { given, run throws(TemplateError) in
      // A set would not bound the work, because values that hold NaN share a hash and are never equal.
      var kept = try given[0].list()
      for unwanted in given.dropFirst() {
        try run.charge(for: .list(kept))
        kept.removeAll { $0 == unwanted }
      }
      return .list(kept)
    },
    "sprig_concat": Self(0, to: .max) { given, _ throws(TemplateError) in
      .list(try given.map { value throws(TemplateError) in try value.list() }.flatMap(\.self))
    },
    "sprig_chunk": Self(2) { given, _ throws(TemplateError) in
      let size = Int(clamping: try given[0].integer())
      let list = try given[1].list()
      guard size > 0 else { throw TemplateError("the size is not positive") }
      return .list(stride(from: 0, to: list.count, by: size).map { .list(Array(list[$0...].prefix(size))) })
    },
    "sprig_toStrings": Self(1) { given, _ throws(TemplateError) in .strings(try given[0].list().map(\.text)) },
    "sprig_all": Self(0, to: .max) { given, _ in .bool(given.allSatisfy(\.isTrue)) },
    "sprig_any": Self(0, to: .max) { given, _ in .bool(given.contains(where: \.isTrue)) },
    "sprig_deepCopy": Self(1) { given, _ in given[0] },
    "sprig_deepEqual": Self(2) { given, _ in .bool(given[0] == given[1]) },
    "sprig_typeOf": Self(1) { given, _ in .string(given[0].typeName) },
    "sprig_typeIs": Self(2) { given, _ in .bool(given[0].text == given[1].typeName) },
    "sprig_kindOf": Self(1) { given, _ in .string(given[0] == .null ? "invalid" : given[0].kind) },
    "sprig_kindIs": Self(2) { given, _ in .bool(given[0].text == (given[1] == .null ? "invalid" : given[1].kind)) },
  ]

  private static func numbered(_ parts: [String]) -> TemplateValue {
    .map(Dictionary(uniqueKeysWithValues: parts.enumerated().map { ("_\($0)", .string($1)) }))
  }

  private static func keys(areKept: Bool) -> Self {
    Self(1, to: .max) { given, run throws(TemplateError) in
      for key in given.dropFirst() { try run.charge(for: key, byteCost: 8) }
      let names = Set(given.dropFirst().map(\.text))
      return .map(try given[0].map().filter { names.contains($0.key) == areKept })
    }
  }

  private static func merge(overwrites: Bool) -> Self {
    Self(1, to: .max) { given, run throws(TemplateError) in
      var result = TemplateValue.map([:])
      for value in given {
        try run.charge(for: result)
        result = merged(result, .map(try value.map()), overwrites: overwrites)
      }
      return result
    }
  }

  private static func merged(_ old: TemplateValue, _ new: TemplateValue, overwrites: Bool) -> TemplateValue {
    guard case .map(let a) = old, case .map(let b) = new else { return overwrites || !old.isTrue ? new : old }
    return .map(a.merging(b) { merged($0, $1, overwrites: overwrites) })
  }

  // MARK: Methods

  /// A method with arguments, as a function that takes its receiver first.
  static func method(_ name: String, of receiver: TemplateValue) throws(TemplateError) -> Self {
    guard let method = receiver == scratchPad ? scratchMethods[name] : timeMethods[name] else {
      throw TemplateError("\(name) is not a method but has arguments")
    }
    return method
  }

  /// The placeholder that `scratch` returns so that methods can be called on it. The data is in `TemplateRun.scratch`.
  private static let scratchPad = TemplateValue.record([:], label: "scratch")

  private static let scratchMethods: Table = [
    "Key": Self(2) { given, run throws(TemplateError) in .bool(run.scratch[try given[1].string()] != nil) },
    "Get": Self(2) { given, run throws(TemplateError) in run.scratch[try given[1].string()] ?? .null },
    "MapValues": Self(2) { given, run throws(TemplateError) in
      .list(try run.scratch[given[1].string()]?.map().ordered.map(\.value) ?? [])
    },
    "Set": set(overwrites: true), "SetX": set(overwrites: false),
    "MapSet": setInMap(overwrites: true), "MapSetX": setInMap(overwrites: false),
  ]

  private static func set(overwrites: Bool) -> Self {
    Self(3) { given, run throws(TemplateError) in
      let name = try given[1].string()
      if overwrites || run.scratch[name] == nil { run.scratch[name] = given[2] }
      return .string("")
    }
  }

  private static func setInMap(overwrites: Bool) -> Self {
    Self(4) { given, run throws(TemplateError) in
      let name = try given[1].string()
      let key = try given[2].string()
      var map = try run.scratch.removeValue(forKey: name)?.map() ?? [:]
      if overwrites || map[key] == nil { map[key] = given[3] }
      run.scratch[name] = .map(map)
      return .string("")
    }
  }
}

extension TemplateValue {
  /// Creates missing intermediate maps.
  func setting(_ value: TemplateValue, at path: ArraySlice<String>) throws(TemplateError) -> TemplateValue {
    guard let key = path.first else { return value }
    guard path.count < Template.nestingMax else { throw TemplateError("too deep") }
    var map = try map()
    map[key] = try map[key, default: .map([:])].setting(value, at: path.dropFirst())
    return .map(map)
  }
}
