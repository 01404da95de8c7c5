import Base
import JSON
import JobRules
import State
import Wire
import Workload

/// Job submissions and version tags.
enum VersionService {
  private static let maximumTagBytes = 1000

  static func submission(_ query: StateQuery) throws -> Reading {
    let version = try query.fields.unsigned("Version")
    return Reading(.jobs, index: query.state.jobsIndex) {
      FieldMap("Submission", map: query.state.submission(of: try query.jobKey(), version: version))
    }
  }

  /// The encoded file of a registration. Only known fields with the right types get into the log.
  static func submission(_ posted: JSONObject?, limit: Int, warnings: inout String) -> [UInt8]? {
    guard let posted, limit > 0 else { return nil }
    var file = FieldMap()
    for name in ["Format", "Source", "Variables"] { file.set(name, posted[name]?.string ?? "") }
    var flags = FieldMap()
    for flag in posted["VariableFlags"]?.object?.members ?? [] { flags.set(flag.name, flag.value.string ?? "") }
    file.set("VariableFlags", map: flags.names.isEmpty ? nil : flags)
    let encoded = file.encoded
    if encoded.count <= limit { return encoded }
    warnings += warnings.isEmpty ? "1 warning:\n\n" : "\n"
    warnings += "* job source size of \(encoded.count) B exceeds maximum of \(limit) B and will be discarded"
    return nil
  }

  static func tag(_ query: StateQuery) throws -> Writing {
    let (key, name) = (try query.jobKey(), try query.fields.text("Name"))
    let description = try query.fields.map("Tag").text("Description")
    if name.isEmpty { throw RequestError.invalid("a version tag needs a name") }
    guard max(name.utf8.count, description.utf8.count) <= Self.maximumTagBytes else {
      throw RequestError.invalid("the name and description of a tag are limited to \(Self.maximumTagBytes) bytes each")
    }
    let isSet = query.fields.has("Tag")
    var tag = FieldMap(texts: ["Name": isSet ? name : "", "Description": description])
    tag.set("TaggedTime", signed: isSet ? query.now.unixNanoseconds : 0)
    var message = FieldMap(texts: ["JobID": key.id, "Namespace": key.namespace, "Name": name])
    message.set("Tag", map: isSet ? tag : nil)
    // Nomad before 2.0 does not know `Latest`.
    let latest = try query.fields.flag("Latest") ? query.state.job(key)?.version : nil
    message.set("Version", unsigned: try latest ?? query.fields.unsigned("Version"))
    var reply = tag
    reply.set("KnownLeader", flag: false)
    reply.set("LastContact", signed: 0)
    reply.set("NextToken", "")
    return Writing(type: .jobVersionTag, needs: [.job(key)], changes: [.job(key)], answer: .fields(reply)) { message }
  }
}
