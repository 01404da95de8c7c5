import APIClient
import Base
import IngressRecords

/// The two jobs of the ingress. Each registers a service of its own name.
package enum IngressJob: String, CaseIterable {
  case ingress, certificates

  /// The ACL policy of one task's workload identity.
  struct Policy {
    var task: String
    var rules: String
  }

  /// These start the tags with which a proxy registers its port for HTTPS, the address at which visitors arrive, and
  /// the name of its node.
  static let httpsPortTag = "https_port=", publicAddressTag = "public_address=", nodeTag = "node="

  var group: String { self == .ingress ? "proxy" : "issuer" }
  /// The task that runs an image.
  var container: String { self == .ingress ? "traefik" : "lego" }
  /// The system tests run these minor versions, and check that. lego 5 has other arguments and files than
  /// `OrderSpool.script` expects.
  package var defaultImage: String { self == .ingress ? "traefik:v3.7.20" : "goacme/lego:v4.35.2" }

  /// Every workload identity may read services, so no rule is needed for that.
  func policies(for settings: IngressSettings) -> [Policy] {
    typealias Path = IngressClient.Path
    func variables(read: [String], write: [String] = []) -> String {
      let lines =
        read.map { #"    path "\#($0)" { capabilities = ["list", "read"] }"# }
        + write.map { #"    path "\#($0)" { capabilities = ["list", "read", "write", "destroy"] }"# }
      return "namespace \"ingress\" {\n  variables {\n\(lines.joined(separator: "\n"))\n  }\n}\n"
    }
    switch self {
    case .ingress:
      let decision = #"namespace "default" { variables { path "\#(SiteAddress.path)" { capabilities = ["read"] } } }"#
      let failover = variables(read: [Path.settings, Path.failover], write: [FailoverOutcome.path]) + decision + "\n"
      return [
        Policy(
          task: "routes", rules: variables(read: [Path.settings, Path.owners + "*"], write: [Path.unreachable + "*"])),
        Policy(task: "traefik", rules: variables(read: [Path.live + "*"])),
      ] + (settings.hook.isEmpty ? [] : [Policy(task: "failover", rules: failover)])
    case .certificates:
      // A namespace is listed only to callers that have some capability in it.
      let namespaces = "namespace \"*\" { capabilities = [\"list-jobs\"] }\n"
      // Only a job's definition tells a removed service from one that is scaled to zero or fails its checks.
      let jobs = settings.namespaces.map { "namespace \"\($0)\" { capabilities = [\"list-jobs\", \"read-job\"] }\n" }
      let folders = [Path.certificates, Path.live, Path.owners, Path.unreachable].map { $0 + "*" }
      let own = variables(read: [Path.settings], write: folders + [Path.status, Path.heartbeat, Path.traffic])
      return [
        Policy(task: "issuer", rules: namespaces + jobs.joined() + own),
        Policy(task: "lego", rules: variables(read: [Path.account, Path.dns])),
      ]
    }
  }

  /// Returns the job file. Its first line has a checksum of the rest, by which `init` notices an operator's changes.
  package func file(_ options: IngressOptions) -> String {
    Self.withChecksum(self == .ingress ? Self.proxy(options) : Self.issuer(options))
  }

  static func isUnchanged(_ file: String) -> Bool {
    file == withChecksum(String(file.drop { $0 != "\n" }.dropFirst()))
  }

  /// Returns the file with another image; nil if it does not name the former. An edited file still counts as edited.
  static func replacing(_ former: String, with image: String, in file: String) -> String? {
    guard !former.isEmpty, file.contains(former.quoted) else { return nil }
    let changed = file.replacing(former.quoted, with: image.quoted)
    return isUnchanged(file) ? withChecksum(String(changed.drop { $0 != "\n" }.dropFirst())) : changed
  }

  private static func withChecksum(_ body: String) -> String {
    let checksum = body.sha256.prefix(8)
    return "# Written by 'nomad ingress init' (checksum \(checksum)).\n" + body
  }

  private static func proxy(_ options: IngressOptions) -> String {
    #"""
    job "ingress" {
      namespace = "ingress"
      type      = "system"

      # A job that could preempt the proxies would get their ports, and with them every name.
      priority = 100

      update {
        max_parallel = 1
      }

      group "proxy" {
        shutdown_delay = "1s"

        network {
          \#(indented(publicPort("web", options.settings.httpPort, options), by: 6))
          \#(indented(publicPort("websecure", options.settings.httpsPort, options), by: 6))
        }

        restart {
          attempts = 10
          interval = "1m"
          delay    = "5s"
          mode     = "delay"
        }

        service {
          name     = "ingress"
          provider = "nomad"
          port     = "web"

          # The issuer reaches a proxy here, even one behind NAT.
          address = "${attr.unique.network.ip-address}"

          tags = [
            "\#(httpsPortTag)${NOMAD_PORT_websecure}",
            "\#(publicAddressTag)${NOMAD_IP_web}",
            "\#(nodeTag)${node.unique.name}",
          ]

          check {
            name     = "routes are loaded"
            type     = "http"
            path     = "\#(ProxyCatalog.readyPath)"
            interval = "3s"
            timeout  = "2s"
          }
        }

        # Shows Traefik the healthy instances of the allowed services, with checked tags.
        task "routes" {
          \#(indented(cliTask("routes", "/alloc/tmp/routes.sock"), by: 6))

          lifecycle {
            hook    = "prestart"
            sidecar = true
          }
        }\#(options.settings.hook.isEmpty ? "" : "\n\n    " + indented(failoverTask, by: 4))

        task "traefik" {
          driver       = "docker"
          kill_timeout = "15s"

          config {
            image        = "\#(options.traefikImage)"
            network_mode = "host"
            entrypoint   = ["traefik"]
            args = [
              \#(indented(entryPoint("web", options), by: 10))
              \#(indented(entryPoint("websecure", options), by: 10))
              "--entrypoints.websecure.http.tls=true",
              "--providers.nomad.endpoint.address=unix:///alloc/tmp/routes.sock",
              "--providers.nomad.exposedByDefault=false",
              "--providers.nomad.refreshInterval=100ms",
              "--providers.providersThrottleDuration=50ms",
              "--providers.file.directory=/secrets/traefik",
              "--serversTransport.forwardingTimeouts.dialTimeout=3s",
              "--ping.manualRouting=true",
              "--metrics.prometheus.manualRouting=true",
              "--metrics.prometheus.addRoutersLabels=true",
              "--metrics.prometheus.addServicesLabels=false",
              "--metrics.prometheus.addEntryPointsLabels=false",
              "--metrics.prometheus.buckets=\#(RequestCounts.bounds.map(\.description).joined(separator: ","))",
              "--api=true",
              "--api.dashboard=false",
              "--global.checkNewVersion=false",
              "--log.noColor=true",
            ]
          }

          # A service without servers answers 503, and tags cannot define one.
          template {
            destination = "secrets/traefik/unavailable.yml"
            data        = "http: { services: { \#(ProxyCatalog.unavailable): { loadBalancer: { servers: [] } } } }"
          }

          # Traefik reloads this file by itself.
          # Without a default certificate, Traefik generates an RSA key before each change of its routes, which can
          # take longer than a shutdown_delay on a busy host.
          template {
            destination = "secrets/traefik/certificates.yml"
            change_mode = "noop"
            data        = <<-EOT
              {{ $isFirst := true }}
              {{- range nomadVarList "live/" }}{{ if nomadVarExists .Path }}{{ with nomadVar .Path }}
              {{- if and .crt .key }}
              {{- if print .crt.Value .key.Value | regexMatch "^[A-Za-z0-9+/= \r\n-]+$" }}
              {{- if $isFirst }}{{ $isFirst = false }}
              tls:
                stores:
                  default:
                    defaultCertificate:
                      certFile: {{ .crt.Value | toJSON }}
                      keyFile: {{ .key.Value | toJSON }}
                certificates:
              {{- end }}
                  - certFile: {{ .crt.Value | toJSON }}
                    keyFile: {{ .key.Value | toJSON }}
              {{- end }}{{ end }}{{ end }}{{ end }}{{ end }}
            EOT
          }

          resources {
            cpu    = 200
            memory = 256
          }
        }
      }
    }

    """#
  }

  private static var failoverTask: String {
    """
    # On the host that the leader has chosen, tells the provider or the name server where visitors are to go.
    task "failover" {
      \(indented(cliTask("failover", "/secrets"), by: 2))

      env {
        NODE_ID = "${node.unique.id}"
      }

      lifecycle {
        hook    = "poststart"
        sidecar = true
      }
    }
    """
  }

  private static func entryPoint(_ name: String, _ options: IngressOptions) -> String {
    var values = [
      "address=:${NOMAD_PORT_\(name)}", "transport.respondingTimeouts.readTimeout=\(options.uploadSeconds)s",
    ]
    let trusted = options.settings.trustedProxies.joined(separator: ",")
    if !trusted.isEmpty { values += ["forwardedHeaders.trustedIPs=\(trusted)", "proxyProtocol.trustedIPs=\(trusted)"] }
    return values.map { "\"--entrypoints.\(name).\($0)\"," }.joined(separator: "\n")
  }

  /// Only the clients of a cluster with a private network offer the host network `public`.
  private static func publicPort(_ label: String, _ number: Int, _ options: IngressOptions) -> String {
    guard options.settings.privateRange != nil else { return "port \"\(label)\" { static = \(number) }" }
    return "port \"\(label)\" {\n  static       = \(number)\n  host_network = \"public\"\n}"
  }

  private static func issuer(_ options: IngressOptions) -> String {
    let arguments = ["--server=" + options.settings.acmeServer] + options.challengeArguments
    let setup: String = "  ACME_SETUP = \"\(options.settings.acmeSetup)\""
    let account: String = "  ACME_EMAIL = \"\(options.email)\"\n  ACME_HOST  = \"\(options.accountDirectory)\""
    return #"""
      job "certificates" {
        namespace = "ingress"
        priority  = 100

        group "issuer" {
          shutdown_delay = "1s"

          network {
            port "challenges" {}
          }

          # A certificate that is not stored yet moves with the allocation.
          ephemeral_disk {
            sticky  = true
            migrate = true
          }

          restart {
            attempts = 5
            delay    = "5s"
          }

          service {
            name     = "certificates"
            provider = "nomad"
            port     = "challenges"

            # The port is open only during an order.
            tags = ["nomadd.register=early"]
          }

          # Decides which certificates are due, makes their keys, and stores the results.
          task "issuer" {
            \#(indented(cliTask("issuer", "/alloc/data"), by: 6))

            \#(indented(environment(setup, authoritiesIn: "ACME_CA", options), by: 6))
          }

          # Takes the issuer's signing requests to the CA.
          task "lego" {
            driver       = "docker"
            kill_timeout = "30s"

            config {
              image        = "\#(options.legoImage)"
              network_mode = "host"
              entrypoint   = ["/bin/sh", "/local/orders.sh"]
              args = [
                \#(indented(arguments.map { "\"\($0)\"," }.joined(separator: "\n"), by: 10))
              ]
            }

            \#(indented(environment(account, authoritiesIn: "LEGO_CA_CERTIFICATES", options), by: 6))

            template {
              destination = "secrets/account.key"
              data        = "{{ with nomadVar \"account\" }}{{ .key }}{{ end }}"
            }

            template {
              destination = "secrets/dns.env"
              env         = true
              splay       = "0s"
              data        = <<-EOT
                {{ if nomadVarExists "dns" }}{{ range $name, $item := nomadVar "dns" }}
                {{ $name }}={{ $item.Value | trimSpace | toJSON }}
                {{ end }}{{ end }}
              EOT
            }

            template {
              destination = "local/orders.sh"
              data        = <<-EOT
                \#(indented(OrderSpool.script, by: 10))
              EOT
            }

            resources {
              cpu    = 50
              memory = 128
            }
          }
        }
      }

      """#
  }

  /// An `env` block with these lines. With `-acme-ca`, the task also gets its file, whose path is in `variable`.
  private static func environment(_ lines: String, authoritiesIn variable: String, _ options: IngressOptions) -> String
  {
    guard let authorities = options.authorities else { return "env {\n\(lines)\n}" }
    return """
      env {
      \(lines)

        \(variable) = "/local/ca.pem"
      }

      template {
        destination = "local/ca.pem"
        data        = <<-EOT
          \(indented(authorities.trimmed(), by: 4))
        EOT
      }
      """
  }

  /// The body of a task that runs the client's own `nomad` with the task's identity.
  private static func cliTask(_ command: String, _ path: String) -> String {
    """
    driver = "exec"

    config {
      command = "nomad"
      args    = ["ingress", "\(command)", "-address=unix:///secrets/api.sock", "\(path)"]
    }

    identity {
      env = true
    }

    resources {
      cpu    = 50
      memory = 128
    }
    """
  }

  /// Indents every line but the first and the empty ones.
  private static func indented(_ text: String, by count: Int) -> String {
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    return lines.map { $0.isEmpty ? "" : String(repeating: " ", count: count) + $0 }.joined(separator: "\n").trimmed()
  }
}
