import Base
import HCL
import HTTP

/// The specification of a CSI volume, in HCL 1 or its JSON form.
struct CSIVolumeFile {
  /// The volume for the API.
  private(set) var volume = JSONValue.null
  /// One sentence for each key that does not do what it seems to.
  private(set) var warnings: [String] = []

  private indirect enum Form {
    case text, texts, size, map
    case block([String: (name: String, form: Form)])
    case repeated(Form)
  }

  private static var form: Form {
    let places = Form.block(["topology": ("", .repeated(.block(["segments": ("Segments", .map)])))])
    let modes = Form.block(["access_mode": ("AccessMode", .text), "attachment_mode": ("AttachmentMode", .text)])
    return .block([
      "id": ("ID", .text), "name": ("Name", .text), "namespace": ("Namespace", .text), "plugin_id": ("PluginID", .text),
      "external_id": ("ExternalID", .text), "snapshot_id": ("SnapshotID", .text), "clone_id": ("CloneID", .text),
      "capacity_min": ("RequestedCapacityMin", .size), "capacity_max": ("RequestedCapacityMax", .size),
      "secrets": ("Secrets", .map), "parameters": ("Parameters", .map), "context": ("Context", .map),
      "capability": ("RequestedCapabilities", .repeated(modes)),
      "mount_options": ("MountOptions", .block(["fs_type": ("FSType", .text), "mount_flags": ("MountFlags", .texts)])),
      "topology_request": (
        "RequestedTopologies", .block(["required": ("Required", places), "preferred": ("Preferred", places)])
      ),
    ])
  }

  /// Nil if the file is about another type of volume.
  init?(_ bytes: [UInt8], name: String) throws(SpecificationFile.Failure) {
    var file: Block
    do { file = try Block(parsing: bytes, path: name) } catch {
      // The file of a host volume may be HCL 2.
      guard String(decoding: bytes, as: UTF8.self).contains("\"csi\"") else { return nil }
      throw SpecificationFile.Failure(text: "\(error)")
    }
    guard let type = file.items.last(where: { $0.key == "type" }), try Self.text(type.value).lowercased() == "csi"
    else { return nil }
    file.items.removeAll { $0.key == "type" }
    volume = try convert([ConfigurationValue(.block(file), at: type.place)], to: Self.form)
  }

  /// `given` has one value for each time that the key occurs.
  private mutating func convert(_ given: [ConfigurationValue], to form: Form) throws(SpecificationFile.Failure)
    -> JSONValue
  {
    let values = given.flatMap { if case .list(let elements) = $0.kind { elements } else { [$0] } }
    var object = JSONObject()
    switch form {
    case .text: return .string(try given.last.map(Self.text) ?? "")
    case .texts: return try convert(given, to: .repeated(.text))
    case .size:
      guard let value = given.last, case let text = try Self.text(value), !text.isEmpty else { return .null }
      guard let size = ByteSize.parse(text) else { throw Self.mismatch(value, "a size, such as \"10GiB\"") }
      return .integer(size)
    case .repeated(let inner):
      var elements: [JSONValue] = []
      for value in values { elements.append(try convert([value], to: inner)) }
      return .array(elements)
    case .map: for item in try Self.items(values) { object[item.key] = .string(try entry(item)) }
    case .block(let fields):
      let items = try Self.items(values)
      for item in items {
        guard let (name, inner) = fields[item.key.lowercased()] else {
          warnings.append("\(item.place): the key \(item.key.goQuoted) has no effect here")
          continue
        }
        guard object[name] == nil else { continue }
        object[name] = try convert(items.filter { $0.key == item.key }.map { $0.value }, to: inner)
      }
      // A field without a name stands for its whole block.
      if fields.values.contains(where: { $0.name.isEmpty }) { return object[""] ?? .null }
    }
    return .object(object)
  }

  /// Nomad 1.11.3 rewrites values without quotes. The same file must give the plugin the same parameters here.
  private mutating func entry(_ item: Block.Item) throws(SpecificationFile.Failure) -> String {
    let written = try Self.text(item.value)
    var sent = written
    if case .boolean(let flag) = item.value.kind { sent = flag ? "1" : "0" }
    if case .number = item.value.kind, let number = Double(written) {
      sent = (Int(written, radix: written.hasPrefix("0") ? 8 : 10) ?? Int(exactly: number))?.description ?? "\(number)"
    }
    if sent != written { warnings.append("\(item.place): \(written) becomes \(sent.goQuoted); quote it to keep it") }
    return sent
  }

  private static func items(_ values: [ConfigurationValue]) throws(SpecificationFile.Failure) -> [Block.Item] {
    var items: [Block.Item] = []
    for value in values {
      guard case .block(let block) = value.kind else { throw mismatch(value, "a block") }
      items += block.items
    }
    return items
  }

  private static func text(_ value: ConfigurationValue) throws(SpecificationFile.Failure) -> String {
    switch value.kind {
    case .text(let text), .number(let text): text
    case .boolean(let flag): "\(flag)"
    case .list, .block: throw mismatch(value, "a string")
    }
  }

  private static func mismatch(_ value: ConfigurationValue, _ wanted: String) -> SpecificationFile.Failure {
    SpecificationFile.Failure(text: "\(value.place): this must be \(wanted)")
  }
}
