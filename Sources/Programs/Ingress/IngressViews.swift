import APIClient
import HTTP
import IngressRecords

/// An element of `/api/http/routers` in Traefik's API.
struct TraefikRouterView: APIView {
  let json: JSONValue

  /// The name without its provider.
  var name: String { String(json.text("name").prefix { $0 != "@" }) }
  var isDisabled: Bool { json.text("status") == "disabled" }
  var errors: [String] { json.texts("error") }
}

/// An element of `/api/http/services` in Traefik's API.
struct TraefikServiceView: APIView {
  let json: JSONValue

  /// The names of its routers, in lower case and without their provider.
  var routers: [String] { json.texts("usedBy").map { $0.prefix { $0 != "@" }.lowercased() } }
  /// Where it sends requests, each as `ADDRESS:PORT`.
  var servers: [String] {
    (json["loadBalancer"]?.rows("servers") ?? []).compactMap {
      $0.text("url").split(separator: "/").last.map(String.init)
    }
  }
}

extension AgentConfigView {
  /// A range, `off`, or empty.
  var privateNetwork: String { json.text("PrivateNetwork") }
}

extension JobView {
  /// Empty if the job has no such task.
  func image(ofTask name: String) -> String {
    taskGroups.flatMap(\.tasks).first { $0.name == name }?.json["Config"]?["image"]?.string ?? ""
  }

  /// Whether this is a batch job that has ended. A service job that is scaled to zero is dead too, but may come back.
  var hasCompleted: Bool { json.text("Status") == "dead" && json.text("Type").hasSuffix("batch") }

  /// Whether the job defines a service that asks for routes, and has this name or may get it by interpolation.
  func asksForRoutes(to name: String) -> Bool {
    let services = taskGroups.flatMap { group in group.services + group.tasks.flatMap(\.services) }
    return services.contains { service in
      (service.name == name || service.name.contains("${")) && TraefikTags.asksForRoutes(service.tags)
    }
  }

  /// Whether the listed job was changed after the index, and runs with no allocation still to start.
  func runsVersion(after index: Int64) -> Bool {
    let groups = json["JobSummary"]?["Summary"]?.object?.members.map(\.value) ?? []
    return json.text("Status") == "running" && jobModifyIndex > index
      && groups.contains { $0.integer("Running") > 0 }
      && groups.allSatisfy { $0.integer("Starting") == 0 && $0.integer("Queued") == 0 }
  }
}

extension OverviewView {
  var showsIngress: Bool {
    ingressIndex != nil || jobs.contains { !($0.urls + $0.requestedURLs).isEmpty }
  }

  /// The index of the catalog that the issuer's report describes; nil without an ingress.
  var ingressIndex: UInt64? { json["IngressIndex"]?.integer.map { UInt64(clamping: $0) } }
}

extension DiagnosticView {
  var isAboutIngress: Bool { kind.hasPrefix("ingress-") }
  var isIngressRefusal: Bool { kind == "ingress-refused" }
}
