import Foundation
import JSON

/// Answers like Consul's HTTP API, from the data in the corpus.
struct RecordedConsul {
  let data: JSONValue

  func answer(_ target: String) -> JSONValue {
    let parts = target.split { $0 == "?" || $0 == "&" }.map { $0.removingPercentEncoding ?? "" }
    let name = parts[0].split(separator: "/").last.map(String.init) ?? ""
    switch parts[0] {
    case "agent/self": return ["Config": ["NodeName": data["node"]?["Node"] ?? .null]]
    case "catalog/services": return data["catalog"] ?? .null
    case "catalog/nodes", "catalog/datacenters": return data[name] ?? .null
    case "catalog/node/\(name)":
      let services = (data["node"]?["Services"]?.array ?? []).map {
        JSONObject.Member(name: $0["ID"]?.string ?? "", value: $0)
      }
      let node = data["nodes"]?.array?.first { $0["Node"]?.string == name }
      return ["Node": node ?? .null, "Services": .object(JSONObject(members: services))]
    case "health/service/\(name)":
      let tags = parts.filter { $0.hasPrefix("tag=") }.map { JSONValue.string(String($0.dropFirst(4))) }
      let all = data["services"]?[name]?.array ?? []
      return .array(all.filter { Set(tags).isSubset(of: $0["Tags"]?.array ?? []) }.map(entry))
    default:
      let key = parts[0].dropFirst("kv/".count)
      let found = (data["kv"]?.object?.members ?? []).filter {
        parts.contains("recurse") ? $0.name.hasPrefix(key) : $0.name == key
      }
      return .array(found.map(pair))
    }
  }

  private func pair(_ member: JSONObject.Member) -> JSONValue {
    let value = Data((member.value.string ?? "").utf8).base64EncodedString()
    return ["Key": .string(member.name), "Value": .string(value)]
  }

  private func entry(_ instance: JSONValue) -> JSONValue {
    var (service, node) = (instance.object ?? JSONObject(), JSONObject())
    service["Service"] = instance["Name"]
    service["Meta"] = instance["ServiceMeta"]
    node["Node"] = instance["Node"]
    for name in ["ID", "Address", "Meta"] { node[name] = instance["Node" + name] }
    let checks: JSONValue = instance["Checks"] ?? [["Status": instance["Status"] ?? .null]]
    return ["Node": .object(node), "Service": .object(service), "Checks": checks]
  }
}
