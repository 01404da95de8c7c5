import Base
import FoundationEssentials
import Testing
import Wire

@testable import Configuration

/// Configurations in the style of Nomad's guides and packages, which must work unchanged.
@Suite struct GuideTests {
  @Test(arguments: [("0", 0), ("1M", 1_000_000), ("1.5 KiB", 1536)])
  func `job file sizes accept units`(text: String, bytes: Int) throws {
    let file = "server {\n enabled = true\n job_max_source_size = \"\(text)\"\n}"
    #expect(try accepted(file, ["--data-dir", "/var/lib/nomad"]).server.retention.sourceBytesMax == bytes)
  }

  @Test func `the three servers from the manual bootstrapping guide are accepted`() throws {
    let configuration = try accepted(
      """
      server {
        enabled          = true
        bootstrap_expect = 3
        retry_join       = ["10.0.0.1:4648"]
      }
      """, ["--data-dir", "/var/lib/nomad"])
    #expect(configuration.server.region.bootstrapExpect == 3)
    #expect(configuration.serverJoin.retry == [.endpoint(endpoint("10.0.0.1:4648"))])
    #expect(configuration.serverJoin.retryInterval == .seconds(30))
    #expect(configuration.serverJoin.retryMax == 0)
    #expect(configuration.serverDirectory == "/var/lib/nomad/server")
    #expect(!configuration.isClient)
    #expect(configuration.name == "alpha")
    #expect(configuration.bind.rpc == endpoint("0.0.0.0:4647"))
    #expect(configuration.advertise.rpc == endpoint("10.0.0.5:4647"))
    #expect(configuration.advertise.serf == endpoint("10.0.0.5:4648"))
  }

  @Test func `the client from the manual bootstrapping guide is accepted`() throws {
    let configuration = try accepted(
      """
      client {
        enabled = true
        servers = ["10.0.0.1:4647"]
      }
      """, ["-data-dir=/var/lib/nomad"])
    #expect(configuration.servers == [endpoint("10.0.0.1:4647")])
    #expect(configuration.clientDirectory == "/var/lib/nomad/client")
    #expect(!configuration.isServer)
  }

  @Test func `a server with server_join and a key is accepted`() throws {
    let configuration = try accepted(
      """
      name = "s1"
      region = "global"
      datacenter = "dc1"
      data_dir = "/var/lib/nomad"
      bind_addr = "10.0.0.1"
      server {
        enabled          = true
        bootstrap_expect = 3
        encrypt          = "cg8StVXbQJ0gPvMd9o7yrg=="
        server_join { retry_join = ["10.0.0.2", "10.0.0.3:4648"] retry_interval = "5s" }
      }
      telemetry { prometheus_metrics = true }
      """)
    #expect(
      configuration.serverJoin.retry == [.endpoint(endpoint("10.0.0.2:4648")), .endpoint(endpoint("10.0.0.3:4648"))])
    #expect(configuration.serverJoin.retryInterval == .seconds(5))
    #expect(configuration.gossipKey?.count == 16)
    #expect(configuration.agent.api.prometheus)
    #expect(configuration.advertise.http == endpoint("10.0.0.1:4646"))
  }

  @Test func `a client with meta and a class is accepted`() throws {
    let configuration = try accepted(
      """
      data_dir = "/var/lib/nomad"
      client {
        enabled    = true
        servers    = ["10.0.0.1:4647", "nomad.example"]
        node_class = "compute"
        meta { rack = "r1" slots = 4 ssd = true "quoted.key" = "v" }
      }
      """)
    #expect(configuration.servers == [endpoint("10.0.0.1:4647"), .name("nomad.example", port: 4647)])
    #expect(configuration.client.node.nodeClass == "compute")
    #expect(
      configuration.client.node.meta == [
        NodeAttribute("rack", "r1"), NodeAttribute("slots", "4"), NodeAttribute("ssd", "true"),
        NodeAttribute("quoted.key", "v"),
      ])
  }

  @Test func `the file from the distribution package works unchanged`() throws {
    let outcome = resolve(
      [],
      hcl: """
        # Full configuration options can be found at the web site.
        data_dir  = "/opt/nomad/data"
        bind_addr = "0.0.0.0"

        server {
          # license_path is required for Nomad Enterprise.
          #license_path = "/etc/nomad.d/license.hclic"
          enabled          = true
          bootstrap_expect = 1
        }

        client {
          enabled = true
          servers = ["127.0.0.1"]
        }
        """)
    let configuration = try #require(outcome.configuration, "\(outcome.text ?? "")")
    #expect(configuration.server.region.bootstrapExpect == 1)
    #expect(configuration.servers == [endpoint("127.0.0.1:4647")])
    #expect(outcome.warnings == ["Bootstrap mode enabled! Potentially unsafe operation."])
  }

  @Test func `a large production file is accepted and its unused parts are reported`() throws {
    let outcome = resolve(
      [],
      hcl: """
        datacenter = "eu-west-1a"
        region     = "eu"
        data_dir   = "/opt/nomad/data"
        log_level  = "warn"
        disable_update_check = true
        bind_addr = "{{ GetInterfaceIP \\"eth0\\" }}"
        consul {
          address = "127.0.0.1:8500"
          server_auto_join = true
        }
        vault { enabled = false }
        plugin "docker" {
          config { volumes { enabled = true } }
        }
        acl { enabled = false }
        tls { http = false rpc = false }
        limits { http_max_conns_per_client = 0 }
        server {
          enabled = true
          bootstrap_expect = 5
          num_schedulers = 4
          default_scheduler_config { scheduler_algorithm = "spread" }
          server_join {
            retry_join = ["nomad.service.eu.example:4648"]
            retry_max = 3
            retry_interval = "15s"
          }
        }
        client {
          enabled = false
          options = { "driver.raw_exec.enable" = "1" }
          host_volume "certs" { path = "/etc/ssl/certs" read_only = true }
          reserved { cpu = 500 memory = 512 }
        }
        telemetry {
          collection_interval = "1s"
          publish_allocation_metrics = true
          datadog_address = "127.0.0.1:8125"
        }
        """)
    let configuration = try #require(outcome.configuration, "\(outcome.text ?? "")")
    #expect(configuration.log.level == .warn)
    #expect(configuration.log.levelText == "warn")
    #expect(configuration.bind.http == [endpoint("10.0.0.5:4646")])
    #expect(configuration.agent.http.connectionsPerAddress == 0)
    #expect(configuration.serverJoin.retryMax == 3)
    #expect(configuration.serverJoin.retry == [.endpoint(.name("nomad.service.eu.example", port: 4648))])
    #expect(configuration.scheduler.algorithm == "spread")
    let unused = "nomadd does not use this setting"
    #expect(
      outcome.warnings == [
        "ignored: server.num_schedulers (a.hcl:21:3): \(unused)",
        "ignored: telemetry.datadog_address (a.hcl:38:3): \(unused)",
      ])
  }

  @Test(arguments: [
    #"{"raw_exec": {"config": {"enabled": true}}}"#, #"[{"raw_exec": [{"config": [{"enabled": true}]}]}]"#,
  ])
  func `JSON and HCL produce the same configuration`(plugin: String) throws {
    let json = """
      {
        "data_dir": "/var/lib/nomad",
        "bind_addr": "10.0.0.1",
        "ports": {"http": 5646},
        "server": {"enabled": true, "bootstrap_expect": 3,
          "server_join": {"retry_join": ["10.0.0.2"], "retry_interval": "5s"}},
        "plugin": \(plugin),
        "client": {"enabled": true, "meta": {"rack": "r\\u0031"}, "node_class": null}
      }
      """
    let hcl = """
      data_dir = "/var/lib/nomad"
      bind_addr = "10.0.0.1"
      ports { http = 5646 }
      server {
        enabled = true
        bootstrap_expect = 3
        server_join { retry_join = ["10.0.0.2"] retry_interval = "5s" }
      }
      plugin "raw_exec" { config { enabled = true } }
      client { enabled = true meta { rack = "r1" } }
      """
    #expect(try accepted(json).differences(from: accepted(hcl)) == [])
  }

  @Test(arguments: ["dev/server1.hcl", "dev/server2.hcl", "dev/server3.hcl", "dev/client.hcl", "full.hcl"])
  func `the example is accepted with no ignored keys`(_ name: String) throws {
    let path = "deploy/examples/" + name
    let outcome = resolveCommandLine(["--config", path], host: machine, version: "1")
    guard case .run(let configuration, let warnings) = outcome else {
      Issue.record("\(outcome)")
      return
    }
    #expect(configuration.loadedFiles == [path])
    #expect(!warnings.contains { $0.hasPrefix("ignored") })
  }

  @Test func `the guide's examples ask for the placeholder address to be replaced`() {
    let outcome = resolveCommandLine(
      ["--config", "deploy/examples/server.hcl", "--data-dir", "/d"], host: machine, version: "1")
    guard case .printAndExit(let text, let status) = outcome else {
      Issue.record("\(outcome)")
      return
    }
    #expect(status == 1)
    #expect(
      text == "deploy/examples/server.hcl:4:23: retry_join: \"<known-address>:4648\" is a placeholder; "
        + "replace it with the address of a server, such as \"10.0.0.1:4648\"")
  }
}
