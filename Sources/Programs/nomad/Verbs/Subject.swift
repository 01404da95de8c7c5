import HTTP

/// What `[APPLICATION] [SERVICE]` stands for on a verb's command line.
///
/// The first word is an application if one has exactly that name, and otherwise a service of the folder's application.
struct Subject {
  enum Source {
    /// The first word names the application.
    case word
    /// The application is that of the folder.
    case folder
    /// The first word is no whole name. It may be an ID, a prefix, or the name of something that is gone.
    case unknown
  }

  /// What may follow the names.
  enum Operands {
    case none
    /// They concern the whole application, as a version does.
    case ofApplication
    /// They concern one service, as a command or a count does.
    case ofService
  }

  var source: Source
  /// Empty if neither the command line nor the folder names one.
  var application: String
  /// The words after the application.
  var words: [String]
  /// Nil if the cluster has no such application.
  var services: [String]?

  var service: String? { words.first.flatMap { services?.contains($0) == true ? $0 : nil } }

  /// - Parameter isNomads: whether Nomad has the verb too. A job's name then keeps its meaning in every folder.
  static func find(_ words: [String], operands: Operands, isNomads: Bool, _ call: Invocation, _ client: APIClient)
    throws
    -> Subject
  {
    // A file that cannot be read matters only if nothing else names the application.
    let folder = words.isEmpty ? try FolderApplication.name(call) : try? FolderApplication.name(call)
    let unknown = Subject(source: .unknown, application: words.first ?? "", words: Array(words.dropFirst()))
    if isNomads, folder == nil, words.count < 2 { return unknown }
    // An assignment is no name, and its value must not get into a URL or a message.
    if operands == .ofApplication, unknown.application.contains("=") {
      guard let folder else { return Subject(source: .unknown, application: "", words: words) }
      return Subject(source: .folder, application: folder, words: words, services: try services(of: folder, client))
    }
    var named = unknown
    named.source = .word
    if !words.isEmpty { named.services = try services(of: named.application, client) }
    if let services = named.services, isNomads || folder == nil || folder == words[0] || named.service != nil {
      let isServiceToo = services.contains(words[0]) && operands == .ofService
      if isServiceToo, services.count > 1, named.service == nil, named.words.first?.contains("=") != true {
        named.words = words
      }
      return named
    }
    guard let folder else { return unknown }
    let own = Subject(source: .folder, application: folder, words: words, services: try services(of: folder, client))
    guard named.services != nil else { return own.service != nil || words.isEmpty || operands != .none ? own : unknown }
    guard own.service != nil else { return named }
    throw ClientError(
      text: "\(words[0]) is an application, and also a service of \(folder). For the service, write \(folder) before "
        + "it; for the application, leave this folder")
  }

  /// Nil if no application has exactly this name, or the token may not list it.
  static func services(of name: String, _ client: APIClient) throws(ClientError) -> [String]? {
    do throws(ClientError) {
      let jobs = try client.list("/v1/jobs", [("prefix", name), ("per_page", "20")], of: JobView.self)
      return jobs.first { $0.id == name }?.jobSummary.summary.map(\.name)
    } catch {
      // An instance's ID needs no such right.
      guard error.isPermissionDenied else { throw error }
      return nil
    }
  }

  /// Whether the first word begins the ID of an instance, and is no name. That is what Nomad's `logs` and `exec` take.
  func isInstance(_ word: String, _ client: APIClient) throws(ClientError) -> Bool {
    guard source != .word, source == .unknown || service == nil, Identifier(word).mayBeID else { return false }
    return try client.list("/v1/allocations", [("prefix", NodeLookup.evenLengthPrefix(word))], of: AllocationView.self)
      .contains { $0.id.hasPrefix(word.lowercased()) }
  }

  /// What to type instead of an unknown first word; nil if nothing is known about it.
  func advice(_ call: Invocation, _ client: APIClient) throws(ClientError) -> String? {
    let jobs = try ImpactWarnings(client, call).client.list("/v1/jobs", of: JobView.self).filter(\.parentID.isEmpty)
    guard !jobs.contains(where: { $0.id == application }) else { return nil }
    let name = String(application.prefix { $0 != "=" })
    let owners = jobs.filter { $0.jobSummary.summary.contains { $0.name == name } }.map(\.id)
    if let owner = owners.first {
      let line = call.line(with: [owner, application] + words)
      return "\(name) is a service of \(owners.joined(separator: " and ")): \(line)"
    }
    let folder = try? FolderApplication.name(call)
    return jobs.first { $0.id == folder }.map { job in
      "The services of \(job.id) are: " + job.jobSummary.summary.map(\.name).joined(separator: ", ")
    }
  }
}
