/// The fields of the structs that templates get, in the order in which `toJSON` of Nomad 1.11.3 prints them.
enum StructLayout {
  static let check = names(
    "Node CheckID Name Status Notes Output ServiceID ServiceName ServiceTags Type ExposedPort Definition CreateIndex",
    "ModifyIndex")
  private static let instance = names(
    "Node NodeID NodeAddress NodeTaggedAddresses NodeMeta ServiceMeta Address ServiceTaggedAddresses ID Name Tags",
    "Checks Status Port Weights")
  private static let node = names("ID Node Address Datacenter TaggedAddresses Meta")
  private static let nodeService = names("ID Service Tags Meta Port Address EnableTagOverride")
  private static let keyPair = names("Path Key Value CreateIndex ModifyIndex LockIndex Flags Session")
  private static let nomadService = names("ID Name Node Address Port Datacenter Tags JobID AllocID")
  private static let all = [check, instance, node, nodeService, keyPair, nomadService]

  /// Orders a struct's fields by the layout that has the same names. The fields of an unknown struct are sorted.
  static func ordered(_ fields: [String: TemplateValue]) -> [(key: String, value: TemplateValue)] {
    let layout = all.first { $0.count == fields.count && $0.allSatisfy(fields.keys.contains) }
    return layout?.map { (key: $0, value: fields[$0] ?? .null) } ?? fields.ordered
  }

  private static func names(_ lines: String...) -> [String] {
    lines.flatMap { $0.split(separator: " ").map(String.init) }
  }
}
