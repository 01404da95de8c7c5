import Base
import JSON
import JobRules
import State
import Wire
import Workload

/// Job submissions and version tags.
enum VersionService {
  private static let tagBytesMax = 1000

  static func submission(_ request: JobQuery, _ query: StateQuery) -> PreparedRead {
    PreparedRead(.jobs, index: query.state.jobsIndex) {
      EncodedFields(reply: .submission, query.state.submission(of: request.key(query), version: request.version))
    }
  }

  /// The job file to store with a registration. Returns nil, and adds a warning, if it is too large.
  static func submission(_ source: JobSource?, limit: Int, warnings: inout String) -> JobSubmission? {
    guard let source, limit > 0 else { return nil }
    var file = JobSubmission()
    file.source = source
    let encoded = source.packed
    if encoded.count <= limit { return file }
    warnings += warnings.isEmpty ? "1 warning:\n\n" : "\n"
    warnings += "* job source size of \(encoded.count) B exceeds maximum of \(limit) B and will be discarded"
    return nil
  }

  static func tag(_ query: StateQuery) throws -> PreparedWrite {
    var message: VersionTagChange = try query.decoded()
    let key = try query.jobKey()
    let name = message.name
    let description = message.tag?.description ?? ""
    if name.isEmpty { throw RequestError.invalid("a version tag needs a name") }
    if message.tag != nil, name == "." || name == ".." || name.utf8.contains(where: { "/\0".utf8.contains($0) }) {
      throw RequestError.invalid("a tag's name must be usable in a URL: not . or .., and without a slash or NUL")
    }
    guard max(name.utf8.count, description.utf8.count) <= Self.tagBytesMax else {
      throw RequestError.invalid("the name and description of a tag are limited to \(Self.tagBytesMax) bytes each")
    }
    message.tag?.name = name
    message.tag?.time = query.now
    if message.isLatest, let latest = query.state.job(key)?.version { message.version = latest }
    message.job = key
    message.isLatest = false
    var reply = EncodedFields(of: message.tag ?? VersionTag())
    reply.append("KnownLeader", false)
    reply.append("LastContact", 0)
    reply.append("NextToken", "")
    return PreparedWrite(type: .jobVersionTag, needs: [.job(key)], changes: [.job(key)], answer: .fields(reply)) {
      EncodedFields(of: message)
    }
  }
}
