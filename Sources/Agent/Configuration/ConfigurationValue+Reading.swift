extension String {
  /// The value of a boolean driver option, in Go's spellings; nil for other text.
  var optionFlag: Bool? {
    switch lowercased() {
    case "1", "t", "true": true
    case "0", "f", "false": false
    default: nil
    }
  }
}

extension ConfigurationValue {
  /// Nil unless the value reads as true or false.
  package var flag: Bool? {
    guard case .boolean(let flag)? = try? ConfiguredValue(self, kind: .overridableBoolean, path: "").content else {
      return nil
    }
    return flag
  }

  /// The value as a block. A list of blocks is merged into one, because tools that write JSON often wrap blocks in
  /// lists.
  package var asBlock: Block? {
    if case .block(let block) = kind { return block }
    guard case .list(let values) = kind else { return nil }
    let blocks = values.compactMap(\.asBlock)
    return blocks.isEmpty || blocks.count < values.count ? nil : Block(items: blocks.flatMap(\.items))
  }
}
