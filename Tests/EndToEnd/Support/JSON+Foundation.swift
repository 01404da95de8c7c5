import FoundationEssentials
import Harness

extension JSON: Decodable {
  /// Parses with Foundation, because the product's reader might tolerate the mistakes of the product's writer.
  init(checking bytes: [UInt8]) throws { self = try JSONDecoder().decode(Self.self, from: Data(bytes)) }

  public init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    // Most frequent types first: every wrong guess is an error, and the test library records a backtrace for each.
    if container.decodeNil() {
      self = .null
    } else if let value = try? container.decode(String.self) {
      self = .string(value)
    } else if let value = try? container.decode(Double.self) {
      self = .number(value)
    } else if let value = try? container.decode([String: Self].self) {
      self = .object(value)
    } else if let value = try? container.decode(Bool.self) {
      self = .bool(value)
    } else {
      self = .array(try container.decode([Self].self))
    }
  }
}
