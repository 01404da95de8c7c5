import Base
import Wire

/// A job's allocation counts by status. Identical on every server.
public struct JobSummary: Hashable, Sendable, DecodedRecord {
  public struct Counts: Hashable, Sendable, DecodedRecord {
    public var queued = 0
    public var starting = 0
    public var running = 0
    public var complete = 0
    public var failed = 0
    public var lost = 0
    public var unknown = 0

    public init() {}

    init(_ reader: inout MessagePackReader) throws(WireError) {
      try reader.readFields { key, value throws(WireError) in
        switch key {
        case "Queued": queued = try value.readInt()
        case "Starting": starting = try value.readInt()
        case "Running": running = try value.readInt()
        case "Complete": complete = try value.readInt()
        case "Failed": failed = try value.readInt()
        case "Lost": lost = try value.readInt()
        case "Unknown": unknown = try value.readInt()
        default: try value.skip()
        }
      }
    }

    /// `complete` and `failed` only grow: they count all allocations since the job was created.
    mutating func move(from old: ClientStatus?, to new: ClientStatus) {
      guard old != new else { return }
      switch old {
      case .pending: starting = max(0, starting - 1)
      case .running: running = max(0, running - 1)
      case .lost: lost = max(0, lost - 1)
      case .unknown: unknown = max(0, unknown - 1)
      case .complete, .failed, nil: break
      }
      switch new {
      case .pending: starting += 1
      case .running: running += 1
      case .complete: complete += 1
      case .failed: failed += 1
      case .lost: lost += 1
      case .unknown: unknown += 1
      }
    }

    func pack(into out: inout [UInt8]) {
      out.packMapHeader(7)
      for (name, count) in [
        ("Complete", complete), ("Failed", failed), ("Lost", lost), ("Queued", queued), ("Running", running),
        ("Starting", starting), ("Unknown", unknown),
      ] {
        out.pack(name)
        out.pack(signed: Int64(count))
      }
    }
  }

  public var jobKey: JobKey
  public var groups: NameMap<Counts> = [:]
  /// Children of periodic and parameterized jobs, by status.
  public var children = (pending: 0, running: 0, dead: 0)
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0

  public init(of job: Job, at index: UInt64) {
    jobKey = job.key
    createIndex = index
    modifyIndex = index
    for group in job.groups { groups[group.name] = Counts() }
  }

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    jobKey = JobKey(id: "")
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "JobID": jobKey.id = try value.readString()
      case "Namespace": jobKey.namespace = try value.readString()
      case "Summary": groups = try value.readNamed { reader throws(WireError) in try Counts(&reader) }
      case "Children":
        if try value.readNil() { return }
        try value.readFields { part, count throws(WireError) in
          switch part {
          case "Pending": children.pending = try count.readInt()
          case "Running": children.running = try count.readInt()
          case "Dead": children.dead = try count.readInt()
          default: try count.skip()
          }
        }
      case "CreateIndex": createIndex = try value.readUInt64()
      case "ModifyIndex": modifyIndex = try value.readUInt64()
      default: try value.skip()
      }
    }
  }

  public mutating func note(_ new: Allocation, replacing old: Allocation?, at index: UInt64) {
    var counts = groups[new.groupName] ?? Counts()
    counts.move(from: old?.clientStatus, to: new.clientStatus)
    if old == nil { counts.queued = max(0, counts.queued - 1) }
    guard counts != groups[new.groupName] else { return }
    groups[new.groupName] = counts
    modifyIndex = index
  }

  public mutating func setQueued(_ queued: NameMap<Int>, at index: UInt64) {
    for (name, count) in queued where groups[name]?.queued != count {
      groups[name, default: Counts()].queued = count
      modifyIndex = index
    }
  }

  /// A child's status changed. `old` is nil for a new child, `new` for a deleted one.
  public mutating func noteChild(_ new: JobStatus?, replacing old: JobStatus?, at index: UInt64) {
    guard new != old else { return }
    switch old {
    case .pending: children.pending = max(0, children.pending - 1)
    case .running: children.running = max(0, children.running - 1)
    case .dead: if new != nil { children.dead = max(0, children.dead - 1) }
    case nil: break
    }
    switch new {
    case .pending: children.pending += 1
    case .running: children.running += 1
    case .dead: children.dead += 1
    case nil: if old != .dead { children.dead += 1 }
    }
    modifyIndex = index
  }

  public func pack(into out: inout [UInt8]) {
    out.packMapHeader(6)
    out.pack("Children")
    out.packMapHeader(3)
    for (name, count) in [("Dead", children.dead), ("Pending", children.pending), ("Running", children.running)] {
      out.pack(name)
      out.pack(signed: Int64(count))
    }
    out.pack("CreateIndex")
    out.pack(unsigned: createIndex)
    out.pack("JobID")
    out.pack(jobKey.id)
    out.pack("ModifyIndex")
    out.pack(unsigned: modifyIndex)
    out.pack("Namespace")
    out.pack(jobKey.namespace)
    out.pack("Summary")
    out.packMapHeader(groups.count)
    for (name, counts) in groups {
      out.pack(name)
      counts.pack(into: &out)
    }
  }

  public static func == (a: JobSummary, b: JobSummary) -> Bool {
    a.jobKey == b.jobKey && a.groups == b.groups && a.children == b.children && a.createIndex == b.createIndex
      && a.modifyIndex == b.modifyIndex
  }

  public func hash(into hasher: inout Hasher) {
    hasher.combine(jobKey)
    hasher.combine(modifyIndex)
  }
}
