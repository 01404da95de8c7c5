import APIClient
import Base
import Descriptors
import HTTP
import IngressRecords

/// The requests of the ingress. The leader answers every read, and a read that fails never counts as an empty one.
package struct IngressClient {
  package static let namespace = "ingress"

  /// The paths of the variables in the namespace of the ingress.
  enum Path {
    static let settings = "settings"
    static let status = "status"
    static let account = "account"
    static let dns = "dns"
    static let certificates = "certs/"
    /// The checked copies of certificates, which the proxies load.
    static let live = "live/"
    static let owners = "owners/"
    /// A proxy has a variable here, named after its allocation, while it cannot connect to some instances.
    static let unreachable = "unreachable/"
    static let heartbeat = "heartbeat"
    static let traffic = "traffic"
    /// The credentials of the failover hook.
    static let failover = "failover"
  }

  /// A variable. One that does not exist has no items and the index 0.
  struct Variable {
    var items: [String: String] = [:]
    var index = "0"
  }

  private(set) var api: APIClient

  package init(_ client: APIClient) {
    api = client
    api.namespace = Self.namespace
    api.timeouts.read = 30
  }

  /// A copy that waits two seconds for each response.
  var impatient: IngressClient {
    var copy = self
    copy.api = api.withShortTimeouts
    return copy
  }

  /// Returns `nil` only for the status 404.
  func find<View: APIView>(_ path: String, _ query: [Parameter] = [], as type: View.Type) throws -> View? {
    do throws(ClientError) {
      return try api.get(path, query, as: type)
    } catch {
      guard error.status == 404 else { throw error }
      return nil
    }
  }

  func read(_ path: String) throws -> Variable {
    guard let view = try find("/v1/var/" + path, as: VariableView.self) else { return Variable() }
    var variable = Variable(index: view.modifyIndex)
    for (name, value) in view.items { variable.items[name] = value.string }
    return variable
  }

  /// Writes a variable with check-and-set: throws if its index is no longer `index`.
  func write(_ items: [String: String], to path: String, at index: String) throws {
    let object = JSONObject(members: items.map { name, value in .init(name: name, value: .string(value)) })
    try change("PUT", path, at: index, body: RequestBody<VariableField>([.items: .object(object.sorted)]).bytes)
  }

  func delete(_ path: String, at index: String) throws { try change("DELETE", path, at: index, body: nil) }

  /// Writes a variable unless it already has these items. Without items, it is deleted.
  func update(_ path: String, to items: [String: String]) throws {
    let stored = try read(path)
    guard stored.items != items else { return }
    if items.isEmpty { try delete(path, at: stored.index) } else { try write(items, to: path, at: stored.index) }
  }

  /// The leader's decision and its index; an empty one if it has made none. With `after`, it waits for a later index.
  func siteAddress(after index: UInt64 = 0, seconds: Int = 0) throws -> (value: SiteAddress, index: UInt64) {
    let wait: [Parameter] = index == 0 ? [] : [("index", "\(index)"), ("wait", "\(seconds)s")]
    let view = try find("/v1/var/" + SiteAddress.path, [("namespace", "default")] + wait, as: VariableView.self)
    return (SiteAddress { view?.items[$0]?.string }, view.flatMap { UInt64($0.modifyIndex) } ?? 0)
  }

  func settings() throws -> IngressSettings { try IngressSettings(items: read(Path.settings).items) }

  /// Returns the range of the cluster's private network, which every agent knows even before a client has registered.
  package func privateRange() throws -> String? {
    let range = try api.get("/v1/agent/self", as: AgentView.self).config.privateNetwork
    return IPNetwork(range) == nil ? nil : range
  }

  /// Returns the healthy instances of a job of the ingress.
  func instances(of job: IngressJob) throws -> [ServiceRegistrationView] {
    try api.list("/v1/service/" + job.rawValue, [("passing", "true")], of: ServiceRegistrationView.self)
  }

  /// Returns the registrations of the proxies, healthy or not.
  func allProxies() throws -> [ServiceRegistrationView] {
    try api.list("/v1/service/" + IngressJob.ingress.rawValue, of: ServiceRegistrationView.self)
  }

  /// Returns an index that moves when a service of any namespace, or its health, changes.
  func catalogIndex() throws -> UInt64 { try api.getIndexed("/v1/services").index }

  /// Returns when the catalog has moved on from `index`, or else after a second and a half.
  func awaitCatalog(after index: UInt64, _ call: any IngressCall) {
    do {
      _ = try impatient.api.getIndexed("/v1/services", [("index", "\(index)"), ("wait", "1500ms")])
    } catch {
      // The caller reads the catalog next, and reports the failure then.
      call.pause(milliseconds: 1000)
    }
  }

  private func change(_ method: String, _ path: String, at index: String, body: [UInt8]?) throws {
    let response = try api.sendUnchecked(method, "/v1/var/" + path, [("cas", index)], body: body)
    // The body of a conflict is the stored variable with its private key, which must not reach a log.
    if response.status == 409 { throw ClientError(text: "the variable \(path) was changed meanwhile", status: 409) }
    guard [200, 204].contains(response.status) else { throw ClientError(response) }
  }
}

extension APIClient {
  /// Reads a response whose size a job controls. One beyond the limit is dropped as it arrives, and has no value.
  func get(_ path: String, _ query: [Parameter], bytesMax: Int) throws -> (value: JSONValue?, bytes: Int) {
    var body: [UInt8] = []
    var bytes = 0
    _ = try send("GET", path, query) { part in
      bytes += part.count
      if bytes <= bytesMax { body += part }
    }
    guard bytes <= bytesMax else { return (.none, bytes) }
    return (try JSONValue(parsing: body), bytes)
  }
}

/// Logs the failures of a task that repeats its work, without repeating a line.
struct FailureLog {
  let call: any IngressCall
  var last: String?

  static func text(of error: any Error) -> String {
    (error as? ClientError)?.text ?? (error as? SystemError)?.text ?? "\(error)"
  }

  /// Runs `work`. A new error is logged with `consequence` as its prefix, and the first success after an error is
  /// logged too.
  mutating func attempt(_ consequence: String, _ work: () throws -> Void) {
    do {
      try work()
      if last != nil { call.printError("The last error is resolved.") }
      last = nil
    } catch {
      let text = Self.text(of: error)
      if text != last { call.printError("\(consequence): \(text)") }
      last = text
    }
  }
}
