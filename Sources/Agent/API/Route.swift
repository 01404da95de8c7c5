import ACL
import HTTP
import Wire

/// One row of the route table: verbs and a path, a responder, and one line for `docs/reference/api.md`.
///
/// A new endpoint is one row and one function, side by side in a file of `Routes`.
final class Route: Sendable {
  /// An unapplied method of `APIRequest`, called as `handler(request)()`. It parses the request and returns the action.
  typealias Handler = @Sendable (APIRequest) -> () throws(APIFailure) -> RouteAction

  enum Responder: Sendable {
    /// One RPC. `RPCMethod.permission` gives the required permission.
    case rpc(RPCMethod, Handler)
    /// A streaming RPC, whose payloads are the body of the response.
    case stream(RPCMethod, Handler)
    /// A streaming RPC in both directions, over a WebSocket.
    case upgrade(RPCMethod, Handler)
    /// The receiving agent handles the request locally, for callers with this permission.
    case agent(Permission, Handler)
    /// A fixed error, for a path that is invalid or unsupported.
    case refusal(APIFailure)

    var method: RPCMethod? {
      switch self {
      case .rpc(let method, _), .stream(let method, _), .upgrade(let method, _): method
      case .agent, .refusal: nil
      }
    }

    /// The permission that a caller needs.
    var permission: Permission {
      switch self {
      case .rpc(let method, _), .stream(let method, _), .upgrade(let method, _): method.permission
      case .agent(let permission, _): permission
      case .refusal: .anyone
      }
    }
  }

  struct Verbs: OptionSet {
    let rawValue: UInt8

    static let get = Verbs(rawValue: 1)
    static let put = Verbs(rawValue: 2)
    static let post = Verbs(rawValue: 4)
    static let delete = Verbs(rawValue: 8)
    fileprivate static let others = Verbs(rawValue: 16)
    static let write: Verbs = [.put, .post]
    /// Nomad ignores the HTTP method of some endpoints, and libraries rely on that.
    static let any: Verbs = [.get, .write, .delete, .others]
  }

  enum Role {
    case server, client
  }

  let verbs: Verbs
  let path: PathPattern
  let responder: Responder
  let help: String
  /// Agents without this role answer 501.
  let role: Role?
  /// Whether, without ACLs, only operators may use this route.
  let isForOperators: Bool
  /// While a server has no leader, callers on its own host need no token for this route.
  let isOpenLocallyWithoutLeader: Bool
  /// For a route that helps to form a cluster: what to do instead while no token can exist yet, as a clause.
  let remedyWithoutLeader: String?
  /// With ACLs, what callers from the internet need in place of the responder's permission.
  let internetPermission: Permission?
  /// The error for an HTTP method that no route of this path accepts. Only the value on the path's first route is used.
  let wrongMethodFailure: APIFailure

  /// `audience` says who may use the route without ACLs. By default the RPC method or the permission decides.
  init(
    _ verbs: Verbs, _ path: String, _ responder: Responder, _ help: String, on role: Role? = nil,
    audience: Audience? = nil, isOpenLocallyWithoutLeader: Bool = false, fromInternet: Permission? = nil,
    remedyWithoutLeader: String? = nil, wrongMethodFailure: APIFailure = .invalidMethod
  ) {
    self.verbs = verbs
    self.path = PathPattern(path)
    self.responder = responder
    self.help = help
    self.role = role
    internetPermission = fromInternet
    self.isOpenLocallyWithoutLeader = isOpenLocallyWithoutLeader
    self.remedyWithoutLeader = remedyWithoutLeader
    isForOperators = audience ?? responder.method?.audience ?? responder.permission.audience != .anyone
    self.wrongMethodFailure = wrongMethodFailure
  }

  convenience init(refusing path: String, _ verbs: Verbs = .any, with failure: APIFailure) {
    self.init(verbs, path, .refusal(failure), "")
  }
}

extension Route.Verbs {
  init(_ method: HTTPMethod) {
    switch method {
    case .get: self = .get
    case .put: self = .put
    case .post: self = .post
    case .delete: self = .delete
    case .head, .options, .patch, .trace, .connect, .other: self = .others
    }
  }
}

/// `/v1/job/*id/versions/:name/tag`: `:name` stands for one segment, and `*id`, at most once, for one or more, because
/// IDs may contain slashes. A segment may be empty. `?type` at the end demands a parameter, and `?type=csi` its value.
struct PathPattern: Sendable {
  typealias Captures = [(name: String, value: String)]

  let text: String
  let segments: [String]
  private let parameter: (name: String, value: String?)?
  private let wildcard: Int?
  /// The positions of the literal segments.
  private let literals: [Int]
  private let names: [(name: String, position: Int)]

  init(_ text: String) {
    self.text = text
    let pathAndQuery = text.split(separator: "?")
    let segments = Self.segments(of: String(pathAndQuery[0]))
    let parameterPositions = segments.indices.filter { segments[$0].hasPrefix("*") || segments[$0].hasPrefix(":") }
    self.segments = segments
    literals = segments.indices.filter { !parameterPositions.contains($0) }
    names = parameterPositions.map { (String(segments[$0].dropFirst()), $0) }
    wildcard = segments.firstIndex { $0.hasPrefix("*") }
    parameter = pathAndQuery.dropFirst().first.map { condition in
      let nameAndValue = condition.split(separator: "=").map(String.init)
      return (nameAndValue[0], nameAndValue.dropFirst().first)
    }
  }

  /// Splits a path at its slashes. This works on bytes, because Swift treats a slash followed by a combining mark as
  /// one `Character`.
  static func segments(of path: String) -> [String] {
    path.withBytes { bytes in
      var segments: [String] = []
      segments.reserveCapacity(6)
      var start: Int?
      for end in 0...bytes.byteCount {
        if end < bytes.byteCount, bytes.byte(at: end) != UInt8(ascii: "/") { continue }
        if let start { segments.append(bytes.extracting(start..<end).text()) }
        start = end + 1
      }
      return segments
    }
  }

  private func matches(_ path: [String]) -> Bool {
    guard path.count == segments.count || (path.count > segments.count && wildcard != nil) else { return false }
    // Compare from the end, because the paths of one resource mostly differ in their last segment.
    return literals.reversed().allSatisfy { segments[$0] == path[place(ofSegment: $0, in: path)] }
  }

  /// The values of the path parameters; nil if `path` does not match.
  func captures(in path: [String]) -> Captures? {
    guard matches(path) else { return nil }
    return names.map { name, position in
      let range = place(ofSegment: position, in: path)..<place(ofSegment: position + 1, in: path)
      return (name, range.count == 1 ? path[range.lowerBound] : path[range].joined(separator: "/"))
    }
  }

  /// The index in `path` of the pattern's segment `position`. Segments after the wildcard are shifted by the extra
  /// segments that the wildcard matches.
  private func place(ofSegment position: Int, in path: [String]) -> Int {
    position > wildcard ?? .max ? position + path.count - segments.count : position
  }

  func accepts(_ query: HTTPQuery) -> Bool {
    guard let parameter else { return true }
    return query.first(parameter.name).map { parameter.value == nil || parameter.value == $0 } ?? false
  }
}
