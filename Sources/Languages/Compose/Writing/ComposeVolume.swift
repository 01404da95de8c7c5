import Base
import JobFile

/// A named volume or a folder with data, as a dynamic host volume.
final class ComposeVolume {
  /// Its name or path in Compose.
  let source: String
  /// Its name inside the job.
  let label: String
  /// Among the volumes of the job.
  let position: Int
  /// The services that mount it.
  var users: [(name: String, position: Int, user: String?)] = []
  /// How many instances write to it.
  var writers = 0
  var isSeeded = false

  init(source: String, label: String, position: Int) {
    self.source = source
    self.position = position
    self.label = label
  }

  var accessMode: String { writers > 1 ? "single-node-multi-writer" : "single-node-single-writer" }

  /// The file for `volume create`.
  func specification(named name: String) -> JobTree {
    let users = users.sorted { $0.position < $1.position }
    var body = JobTree()
    body.comment("A directory on one host, for \(users.map(\.name).joined(separator: ", ")). It outlives the job.")
    body.set("type", "host")
    body.set("name", name)
    body.set("plugin_id", "mkdir")
    body.comment("A container can write to it whichever user its image has.")
    body.block("parameters") { parameters in
      let owner = (users.first?.user ?? "").cut(at: ":")
      parameters.set("mode", "0777")
      parameters.set("uid", Int(owner.head))
      parameters.set("gid", Int(owner.tail ?? ""))
    }
    for mode in ["single-node-single-writer", "single-node-multi-writer", "single-node-reader-only"] {
      body.block("capability") {
        $0.set("access_mode", mode)
        $0.set("attachment_mode", "file-system")
      }
    }
    return body
  }
}
