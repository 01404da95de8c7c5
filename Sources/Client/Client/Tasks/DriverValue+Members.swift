import Base
import Wire
import Workload

/// Reads the parts of jobs and replies that only clients need. As in Go, missing fields have their zero value.
extension DriverValue {
  /// Decodes one member of an encoded map.
  init(member name: StaticString, of map: RawSpan) throws(WireError) {
    var reader = MessagePackReader(map)
    for _ in 0..<(try reader.readMapHeader()) {
      if try reader.readRaw().equals(name) {
        self = try DriverValue(&reader)
        return
      }
      try reader.skip()
    }
    self = .null
  }

  subscript(name: String) -> DriverValue { members[name] ?? .null }

  var members: NameMap<DriverValue> { if case .map(let map) = self { map } else { [:] } }
  var elements: [DriverValue] { if case .list(let list) = self { list } else { [] } }
  var string: String { if case .text(let text) = self { text } else { "" } }
  var int64: Int64? { if case .integer(let number) = self { number } else { nil } }
  var isTrue: Bool { self == .bool(true) }
  /// At most a year, so that sums cannot overflow.
  var interval: Interval? { int64.map { min(.nanoseconds(max(0, $0)), .hours(365 * 24)) } }
}

extension Job {
  /// The blocks of one kind in the group or task at `place`.
  func blocks(_ name: StaticString, at place: Range<Int>) throws(TaskFailure) -> [DriverValue] {
    let bytes = specification.fields.bytes
    do throws(WireError) {
      guard place.upperBound <= bytes.count else { throw .malformed }
      return try DriverValue(member: name, of: bytes.bytes(place)).elements
    } catch {
      throw TaskFailure(.validation, "\(name) of the job cannot be decoded: \(error)")
    }
  }
}
