import HTTP
import Testing

@testable import nomad

/// A deploy refuses a secret that would arrive cut or empty.
@Suite struct WholeSecretTests {
  @Test(
    arguments: [
      ("environment: {P: '${P}'}", "P=k9$x2Lq7vTz", ".env:1: This value would be cut"),
      ("environment: {P: '${P:-d}'}", "\nP=\"$x2Lq7vTz\"", ".env:2: This value would be cut"),
      ("env_file: .env", "P=k9${x2Lq7vTz}", "single quotes"), ("environment: {P: k9$x2Lq7vTz}", "", "Write $$"),
      ("environment: {P: '${ANY}', Q: 'a${OTHER}'}", "", "ANY, OTHER are not set"),
      ("command: a ${PASSWORD}", "PASSWORD='k9\\x2Lq7vTz'", "as a list"),
      ("env_file: .env", "P='k9$x2Lq7vTz'", nil), ("environment: {P: '${P}', Q: '${Q:-}', R: }", "P=", nil),
      ("init: true", "UNUSED=k9$x2Lq7vTz", nil), ("command: [a, '${PASSWORD}']", "PASSWORD='k9 x2Lq7vTz'", nil),
    ] as [(String, String, String?)])
  func `of a Compose file`(line: String, variables: String, refusal: String?) throws {
    let inactive = "  debug: {image: '${ABSENT}', profiles: [debug]}"
    let folder = try DeployedFolder([
      "shop/compose.yaml": "services:\n  web:\n    image: a\n    \(line)\n\(inactive)", "shop/.env": variables,
    ])
    #expect(folder.deploy("-dry-run") == (refusal == nil ? 0 : 1), "\(folder.agent.errors)")
    #expect(refusal.map(folder.agent.errors.contains) ?? true, "\(folder.agent.errors)")
    #expect(!(folder.agent.errors + folder.agent.output).contains("x2Lq7vTz"))
  }

  @Test(arguments: [
    ("P={{ .key }}", "k9#x2Lq7vTz", true), ("P='{{ .key }}'", "k9'x2Lq7vTz'", true),
    ("P={{ .key }}", "k9\nx2Lq7vTz", true), ("P=pg://u:{{ .key }}@db", "k9#x2Lq7vTz", true),
    ("A={{ .key.Value | toJSON }}\nB={{ .key }}", "k9#x2Lq7vTz", true),
    ("{{ range $name, $value := . }}{{ $name }}={{ $value }}\n{{ end }}", "k9#x2Lq7vTz", true),
    ("P={{ .key.Value | toJSON }}", "k9#\"x2Lq7vTz", false), ("P='{{ .key }}'", "k9#x2Lq7vTz", false),
    ("P={{ .key.Value | urlquery }}", "k9#x2Lq7vTz", false), ("P={{ .key }}", "k9 x2Lq7vTz\n", false),
    ("{{ .key }}", "A=1 # one\nB='2'", false),
  ])
  func `of a template with env = true`(template: String, stored: String, isRefused: Bool) throws {
    let text = """
      job "shop" {
        group "db" {
          task "db" {
            driver = "docker"
            config { image = "postgres:17" }
            template {
              destination = "secrets/env"
              env = true
              data = <<EOT
      {{ range nomadService "db" }}HOST={{ .Address }}{{ end }}
      {{ with nomadVar (printf "%s/db" (env "NOMAD_JOB_ID")) }}\(template){{ end }}
      EOT
            }
          }
        }
      }
      """
    let folder = try DeployedFolder(["shop/shop.nomad.hcl": text])
    folder.agent.answers["/v1/var/shop/db"] = ["Items": ["key": .string(stored)]]
    let inner = folder.agent.respond
    folder.agent.respond = { $0.target.hasPrefix("/v1/var/shop/db") ? nil : inner($0) }
    #expect(folder.deploy("-dry-run", paths: ["shop.nomad.hcl"]) == (isRefused ? 1 : 0), "\(folder.agent.errors)")
    #expect(folder.agent.errors.contains("toJSON") == isRefused && !folder.agent.errors.contains("x2Lq7vTz"))
  }
}
