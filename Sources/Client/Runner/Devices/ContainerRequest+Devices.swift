import Client
import HTTP

extension ContainerRequest {
  /// Adds what the task's `device` blocks were granted. Must be called after the job's own `devices` and `runtime`.
  func addGrantedDevices(to host: inout SparseJSONObject) {
    let grant = specification.deviceGrant
    let own = host.object["Devices"]?.array ?? []
    let paths = grant.paths.filter { path in !own.contains { $0["PathInContainer"]?.string == path } }
    let granted = paths.map { path -> JSONValue in
      ["CgroupPermissions": "rw", "PathInContainer": .string(path), "PathOnHost": .string(path)]
    }
    host.add("Devices", own + granted)
    host.add("Runtime", grant.runtime)
    guard !grant.cdiNames.isEmpty else { return }
    let request: JSONValue = ["DeviceIDs": .array(grant.cdiNames.map { .string($0) }), "Driver": "cdi"]
    host.add("DeviceRequests", [request])
  }
}
