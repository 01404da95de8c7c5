import Base
import Workload

/// What a name in the domain `nomad` or `consul` refers to. The qualifier is a namespace in the first domain and a
/// datacenter in the second.
///
///     [TAG.]SERVICE.service[.QUALIFIER].DOMAIN
///     _SERVICE._TAG[.service][.QUALIFIER].DOMAIN    RFC 2782; the tag `tcp` stands for any
///     NODE.node[.QUALIFIER].DOMAIN
///     HEX.addr[.QUALIFIER].DOMAIN                   the targets of SRV records
///     SERVICE.JOB.NAMESPACE.task-search.nomad       what a task's resolver makes of a plain name
struct DNSName: Equatable {
  enum Domain: String { case nomad, consul }

  enum Subject: Equatable {
    case service(String, tag: String?)
    /// `job` is the label of the job whose task asks.
    case plainService(String, job: String)
    case node(String)
    case address(IPAddress)
    /// A name that has no records, but has other names below it. It must not get NXDOMAIN, because resolvers that look
    /// a name up label by label would stop there.
    case parent
    case unknown
  }

  let domain: Domain
  private(set) var subject = Subject.unknown
  private(set) var qualifier: String?

  /// Nil for a name in another domain.
  init?(_ all: [String]) {
    guard let domain = all.last.flatMap(Domain.init) else { return nil }
    self.domain = domain
    var labels = all.dropLast()
    if domain == .nomad, labels.last == SearchDomain.label {
      // A resolver appends its search domain to external names such as `example.com` too. Only a single label is
      // accepted as a service name here, so that no service can intercept an external name.
      if labels.count == 4 { subject = .plainService(labels[0], job: labels[1]) }
      if labels.count < 4 { subject = .parent }
      qualifier = labels.dropLast().last
      return
    }
    if let last = labels.last, !last.hasPrefix("_") {
      let followsService = labels.count > 2 && labels.dropLast().last == "service"
      if followsService || !Self.isKind(last) { qualifier = labels.popLast() }
    }
    let kind = labels.last.map(Self.isKind) == true ? labels.popLast() : nil
    subject = Self.subject(labels, kind: kind, in: domain)
  }

  /// Whether the answer depends on the replica of the catalog.
  var needsCatalog: Bool {
    switch subject {
    case .service(let name, _): !(domain == .consul && name == "consul")
    case .plainService, .node: true
    case .address, .parent, .unknown: false
    }
  }

  /// Whether a resolver has made this name by appending a search domain to the name of a service or node, as it does
  /// when that has no instance. `ui.nomad.example.org` is no such name.
  static func isSearchExpansion(_ labels: [String], of domains: [String]) -> Bool {
    labels.indices.contains { end in
      guard Domain(rawValue: labels[end]) != nil, let name = DNSName(Array(labels[...end])) else { return false }
      guard name.subject != .parent, name.subject != .unknown else { return false }
      let suffix = labels[(end + 1)...].joined(separator: ".")
      return domains.contains { domain in [suffix, suffix + "."].contains(domain.lowercased()) }
    }
  }

  private static func isKind(_ label: String) -> Bool { label == "service" || label == "node" || label == "addr" }

  private static func subject(_ labels: ArraySlice<String>, kind: String?, in domain: Domain) -> Subject {
    guard let last = labels.last else { return .parent }
    if kind == nil || kind == "service", labels.count == 2, labels.allSatisfy({ label in label.hasPrefix("_") }) {
      let isProtocol = last == "_tcp" || (last == "_udp" && domain == .nomad)
      return .service(String(labels[0].dropFirst()), tag: isProtocol ? nil : String(last.dropFirst()))
    }
    switch kind {
    case "service": return .service(last, tag: labels.count > 1 ? labels.dropLast().joined(separator: ".") : nil)
    case "node": return .node(labels.joined(separator: "."))
    case "addr":
      guard labels.count == 1, [8, 32].contains(last.count), let number = UInt128(last, radix: 16) else {
        return .unknown
      }
      let bytes = (0..<last.count / 2).reversed().map { index in UInt8(truncatingIfNeeded: number >> (index * 8)) }
      return IPAddress(networkBytes: bytes).map(Subject.address) ?? .unknown
    default: return .unknown
    }
  }
}

/// The domain in a task's `resolv.conf` by which a plain name finds a service of the task's own job or namespace.
public enum SearchDomain {
  /// The label that marks a search domain. A namespace could have the same name, though that is unlikely. A special
  /// character would rule that out, but strict resolvers accept only letters, digits and hyphens.
  static let label = "task-search"

  /// The search domain of a job's tasks. It names the job, because tasks in the host's network share one address.
  public static func name(for job: JobKey) -> String {
    "\(label(for: job)).\(label(for: job.namespace)).\(label).nomad"
  }

  /// The DNS label of a job. It is a hash, because an ID may have any length and characters.
  public static func label(for job: JobKey) -> String {
    "j" + String(CatalogShard.hash(job.namespace + "/" + job.id), radix: 36)
  }

  /// The names of a job's services in lower case, with the variables replaced that the job itself determines.
  public static func serviceNames(of job: JobDefinition) -> Set<String> {
    let ofParent: String = job[json: \.meta][GroupSchedule.servicesKey]?.string ?? ""
    return Set(job.declaredServices.map(\.name) + ofParent.split(separator: " ").map(String.init))
  }

  /// Returns the DNS label of a namespace. DNS ignores case and limits a label to 63 bytes, so a name that is longer or
  /// has capitals is replaced by its hash. Otherwise the namespace `Shop` could answer for `shop`.
  static func label(for namespace: String) -> String {
    if namespace.utf8.count < 64, namespace == namespace.lowercased(), !namespace.hasPrefix("ns--") { return namespace }
    return "ns--" + String(CatalogShard.hash(namespace), radix: 16)
  }
}
