import Base
import Wire

/// One version of a job: its specification, and the state that servers maintain.
///
/// The specification is shared by all copies of this value, so that every allocation can carry its job.
@dynamicMemberLookup
public struct Job: Sendable {
  /// As shown by the CLI; computed by every server from allocations and evaluations (`JobStatus`).
  public var status = ""
  public var statusDescription = ""
  /// A deployment of this version has succeeded.
  public var isStable = false
  public var version: UInt64 = 0
  public var submitTime = WallTime(unixNanoseconds: 0)
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  /// The index of the last specification change; status and stability do not affect it.
  public var jobModifyIndex: UInt64 = 0

  private var body: Body

  private final class Body: Sendable {
    let specification: JobSpecification
    init(_ specification: JobSpecification) { self.specification = specification }
  }

  public var specification: JobSpecification { body.specification }

  public subscript<T>(dynamicMember path: KeyPath<JobSpecification, T>) -> T { body.specification[keyPath: path] }

  /// The size of the encoded specification.
  public var byteCount: Int { body.specification.fields.bytes.count }

  public init(_ specification: JobSpecification) { body = Body(specification) }

  /// Shares the other job's specification if it is identical. Returns whether it did.
  @discardableResult
  public mutating func shareSpecification(with other: Job?) -> Bool {
    guard let other, other.version == version, other.body.specification.fields == body.specification.fields else {
      return false
    }
    body = other.body
    return true
  }

  /// Reads one encoded map; its bytes are kept.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    let map = try reader.skip()
    self.init(try JobSpecification(EncodedFields(of: map, without: Self.managedFields)))
    var again = MessagePackReader(map)
    try again.readFields { key, value throws(WireError) in
      switch key {
      case "Status": status = try value.readString()
      case "StatusDescription": statusDescription = try value.readString()
      case "Stable": isStable = try value.readBool()
      case "Version": version = try value.readUInt64()
      case "SubmitTime": submitTime = try value.readWallTime()
      case "CreateIndex": createIndex = try value.readUInt64()
      case "ModifyIndex": modifyIndex = try value.readUInt64()
      case "JobModifyIndex": jobModifyIndex = try value.readUInt64()
      default: try value.skip()
      }
    }
  }

  private static let managedFields: [StaticString] = [
    "CreateIndex", "JobModifyIndex", "ModifyIndex", "Stable", "Status", "StatusDescription", "SubmitTime", "Version",
  ]

  /// Appends the complete encoded job.
  public func pack(into out: inout [UInt8]) {
    out.packMapHeader(body.specification.fields.count + 8)
    out.append(contentsOf: body.specification.fields.bytes)
    out.pack("CreateIndex")
    out.pack(unsigned: createIndex)
    out.pack("JobModifyIndex")
    out.pack(unsigned: jobModifyIndex)
    out.pack("ModifyIndex")
    out.pack(unsigned: modifyIndex)
    out.pack("Stable")
    out.pack(isStable)
    out.pack("Status")
    out.pack(status)
    out.pack("StatusDescription")
    out.pack(statusDescription)
    out.pack("SubmitTime")
    out.pack(signed: submitTime.unixNanoseconds)
    out.pack("Version")
    out.pack(unsigned: version)
  }

}

extension Job: Hashable {
  public static func == (a: Job, b: Job) -> Bool {
    a.version == b.version && a.createIndex == b.createIndex && a.modifyIndex == b.modifyIndex
      && a.jobModifyIndex == b.jobModifyIndex && a.status == b.status && a.isStable == b.isStable
      && a.statusDescription == b.statusDescription && a.submitTime == b.submitTime
      && (a.body === b.body || a.body.specification == b.body.specification)
  }

  public func hash(into hasher: inout Hasher) {
    hasher.combine(body.specification.key)
    hasher.combine(version)
    hasher.combine(modifyIndex)
  }
}
