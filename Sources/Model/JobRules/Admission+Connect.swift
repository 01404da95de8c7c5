import Base
import JSON

/// Consul Connect: implicit proxies.
extension Admission {
  /// A service with a sidecar gets a port for it and a task that runs Envoy.
  func addConnectSidecars(_ job: inout JSONObject) {
    job.changeEach("TaskGroups") { group in
      for service in group.objects("Services") {
        guard let connect = service.object("Connect"), connect.has("SidecarService") else { continue }
        let name = "connect-proxy-" + service.text("Name")
        guard !Self.tasks(group).contains(where: { $0.text("Name") == name }) else { continue }
        Self.addPort(name, to: &group)
        var task = JSONObject()
        if let own = connect.object("SidecarTask") { task.fill(from: own) }
        for name in ["Driver", "KillSignal", "Name", "User"] where task.text(name).isEmpty { task[name] = nil }
        task.fill(from: Self.proxyTask(named: name, service: service.text("Name")))
        task.change("Resources") { $0.fill(from: Self.proxyResources) }
        task.change("LogConfig") { $0.fill(from: Self.proxyLogs) }
        task.put("RestartPolicy", group["RestartPolicy"] ?? nil)
        Self.prepareIdentity(&task)
        group.append(Schema.task.stored(task), to: "Tasks")
      }
    }
  }

  /// A check with `expose` reaches its service through the proxy, which needs a path for it.
  func exposeChecks(_ job: inout JSONObject) {
    job.changeEach("TaskGroups") { group in
      let ports = group.objects("Networks").flatMap { $0.objects("DynamicPorts") + $0.objects("ReservedPorts") }
      group.changeEach("Services") { service in
        let label = service.text("PortLabel")
        let port = ports.first { $0.text("Label") == label }
        let local = port.map { $0.integer("To") > 0 ? $0.integer("To") : $0.integer("Value") } ?? Int64(label) ?? 0
        let exposed = service.objects("Checks").filter { $0.flag("Expose") }
        guard !exposed.isEmpty else { return }
        service.change("Connect") { connect in
          connect.change("SidecarService") { sidecar in
            var proxy = sidecar.object("Proxy") ?? Schema.proxy.stored(JSONObject())
            var expose = proxy.object("Expose") ?? ["Paths": nil]
            for check in exposed {
              let path: JSONObject = [
                "ListenerPort": .string(check.text("PortLabel")), "LocalPathPort": .integer(local),
                "Path": .string(check.text("Path")), "Protocol": .string(check.text("Protocol")),
              ]
              if !expose.objects("Paths").contains(path) { expose.append(path, to: "Paths") }
            }
            proxy.put("Expose", .object(expose))
            sidecar.put("Proxy", .object(proxy))
          }
        }
      }
    }
  }

  private static func addPort(_ label: String, to group: inout JSONObject) {
    var networks = group["Networks"]?.array ?? []
    // Anything but one network is rejected later.
    guard var network = networks.first?.object else { return }
    network.append(Schema.port.stored(["Label": .string(label), "To": -1]), to: "DynamicPorts")
    networks[0] = .object(network.sorted)
    group.put("Networks", .array(networks))
  }

  private static func proxyTask(named name: String, service: String) -> JSONObject {
    [
      "Config": [
        "args": [
          "-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "-l", "${meta.connect.log_level}", "--concurrency",
          "${meta.connect.proxy_concurrency}", "--disable-hot-restart",
        ],
        "image": "${meta.connect.sidecar_image}",
      ],
      "Constraints": [
        ["LTarget": "${attr.consul.version}", "Operand": "semver", "RTarget": ">= 1.8.0"],
        ["LTarget": "${attr.consul.grpc}", "Operand": ">", "RTarget": "0"],
      ],
      "Driver": "docker", "Kind": .string("connect-proxy:" + service),
      "Lifecycle": ["Hook": "prestart", "Sidecar": true], "LogConfig": .object(proxyLogs), "Name": .string(name),
      "Resources": .object(proxyResources), "ShutdownDelay": .interval(.seconds(5)),
    ]
  }

  private static let proxyLogs: JSONObject = ["MaxFileSizeMB": 2, "MaxFiles": 2]
  private static let proxyResources: JSONObject = ["CPU": 250, "MemoryMB": 128]
}
