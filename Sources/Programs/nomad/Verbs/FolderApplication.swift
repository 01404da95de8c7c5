import Compose

/// The application that the current folder holds, so that a verb needs no name.
enum FolderApplication {
  /// The name that `nomad deploy` would give it. Nil if the folder has none, several, or one that lives elsewhere.
  static func name(_ call: Invocation) throws -> String? {
    let host = ComposeCommand.host(for: call)
    if try ComposeOutline.usualFiles.contains(where: call.system.exists) || ComposeOutline.hasChosenFiles(on: host) {
      return try ComposeOutline.read(["."], name: nil, on: host).name
    }
    let files = listDirectory(call.system.currentDirectory).filter {
      $0.hasSuffix(".nomad.hcl") || $0.hasSuffix(".nomad")
    }
    guard files.count == 1 else { return nil }
    // Parsing the file would need the values of its variables.
    let text = String(decoding: try call.system.read(files[0]), as: UTF8.self).withoutPadding
    guard !text.contains(/(?m)^(  |    |\t)(id|namespace|region) *=/) else { return nil }
    return text.firstMatch(of: /(?m)^job +"([^"$\\]+)"/).map { String($0.1) }
  }
}
