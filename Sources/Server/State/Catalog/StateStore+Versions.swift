import Base
import Wire
import Workload

/// Per-version job data: the submitted source and the tag.
extension StateStore {
  public func submission(of job: JobKey, version: UInt64) -> FieldMap? {
    catalog.submissions[JobSubmission.Key(job: job, version: version)]?.fields
  }

  /// Stores the file of a new version, and deletes those of the `earlier` versions that are no longer kept.
  mutating func keep(_ file: FieldMap?, for job: Job, earlier: [Job]) {
    if var file {
      file.set("JobID", job.key.id)
      file.set("Namespace", job.key.namespace)
      file.set("Version", unsigned: job.version)
      file.set("JobModifyIndex", unsigned: job.jobModifyIndex)
      catalog.submissions.store(JobSubmission(key: .init(job: job.key, version: job.version), fields: file))
    }
    let kept = Set(versions(of: job.key).map(\.version))
    for old in earlier where !kept.contains(old.version) {
      catalog.submissions.remove(JobSubmission.Key(job: job.key, version: old.version))
    }
  }

  mutating func removeSubmissions(of job: JobKey) {
    let first = JobSubmission.Key(job: job, version: 0)
    while let key = catalog.submissions.forEach(from: first, while: { _ in false }), key.job == job {
      catalog.submissions.remove(key)
    }
  }

  /// A message without `Tag` removes the tag of that name.
  mutating func tagVersion(_ message: FieldMap, _ change: inout Change) throws(WireError) -> ApplyResult {
    let key = JobKey(namespace: try message.text("Namespace"), id: try message.text("JobID"))
    let name = try message.text("Name")
    let tag = message.has("Tag") ? try message.map("Tag") : nil
    let all = versions(of: key)
    var target = all.first { $0.tagName == name }
    if tag != nil {
      let number = try message.flag("Latest") ? job(key)?.version ?? 0 : try message.unsigned("Version")
      if let target, target.version != number {
        return .failed(.refused("tag \(name.quoted) already exists on a different version of job \(key.id.quoted)"))
      }
      target = all.first { $0.version == number }
      if target == nil { return .failed(.refused("job \(key.id.quoted) version \(number) not found")) }
    }
    guard let target, var history = work.histories[key] else {
      return .failed(.refused("tag \(name.quoted) not found on job \(key.id.quoted)"))
    }
    guard var tagged = target.changed({ $0.set("VersionTag") { $0.pack(encoded: tag?.encoded) } }) else {
      throw .malformed
    }
    tagged.modifyIndex = change.index
    history.replace(tagged)
    work.histories.store(history)
    if let current = job(key), current.version == tagged.version {
      tagged.status = current.status
      work.store(tagged)
    }
    indexes[TableIndexes.jobs] = change.index
    change.touch(key)
    return .done
  }
}

extension MessageType {
  public var addsJobVersion: Bool { self == .jobRegister || self == .jobDeregister || self == .deploymentStatus }
}

extension JobHistory {
  /// How many versions the entry asks to keep. There is always room for the current and a stable one.
  static func length(in body: RawSpan) throws(ApplyError) -> Int {
    try ApplyError.decoding { () throws(WireError) in
      var length = defaultLength
      var reader = MessagePackReader(body)
      try reader.readPairs { key, values throws(WireError) in
        guard key.equals("TrackedVersions") else { return _ = try values.skip() }
        length = max(2, Int(clamping: try values.readInt64()))
      }
      return length
    }
  }
}

/// The source of one job version.
struct JobSubmission: CatalogRecord {
  struct Key: Hashable, Comparable {
    let job: JobKey
    let version: UInt64

    static func < (a: Key, b: Key) -> Bool { (a.job, a.version) < (b.job, b.version) }
  }

  let key: Key
  var fields: FieldMap
}

extension JobSubmission {
  init(_ fields: FieldMap) throws(WireError) {
    let job = JobKey(namespace: try fields.text("Namespace"), id: try fields.text("JobID"))
    self.init(key: Key(job: job, version: try fields.unsigned("Version")), fields: fields)
  }
}
