import Base
import JobFile

/// A file that travels with the job.
struct MountedFile {
  /// Where `job run` reads it; nil if the text stands in the Compose file.
  var path: String?
  let text: String
  var isExecutable = false
  /// Whether all of it is a secret.
  var isSecret = false
  /// The secrets in it.
  var spans: [ComposeSecrets.Span] = []
  /// Its name under the file's `secrets` or `configs`.
  var name: String?
  /// The running version's template, if this machine lacks the file or has the same.
  var kept: ComposeMount.File?
}

/// Secrets travel as templates that read the job's variable. A job file has all mounted files as templates.
extension ComposeConverter {
  /// The limits for one mount, well below those for a task's templates and for a job.
  private static let filesMax = 100, bytesMax = 1 << 20
  /// Up to this size, the files of a mount that have secrets are hidden whole, in case they have further ones. Larger
  /// ones would soon fill the variable, which holds them once for each version.
  private static let hiddenBytesMax = 8 << 10
  private static let ignoredFiles = ".git .gitkeep .gitignore .keep .DS_Store"

  /// The files at or below a path; nil if they are too many, too large, or not all text.
  func files(at root: String) -> [MountedFile]? {
    // Of the mounted files, only secrets are remembered.
    if let text = host.substitute(for: root) { return [MountedFile(path: root, text: text, isSecret: true)] }
    if let known = mountedFiles[root] { return known }
    let files = readFiles(at: root)
    mountedFiles[root] = .some(files)
    return files
  }

  private func readFiles(at root: String) -> [MountedFile]? {
    var files: [MountedFile] = []
    var paths = [root][...]
    var total = 0
    // Only a file makes its folder.
    var placeholders: [MountedFile] = []
    while let path = paths.popFirst() {
      switch host.entry(path) {
      case .missing, .other: return nil
      case .folder(let names):
        paths += names.sorted().filter { !$0.isOne(of: Self.ignoredFiles) }.map { path + "/" + $0 }
        if path != root, names.allSatisfy({ $0.isOne(of: Self.ignoredFiles) }) {
          placeholders.append(MountedFile(path: path + "/.keep", text: ""))
        }
        guard paths.endIndex <= Self.filesMax + 1 else { return nil }
      case .file(let size, let isExecutable):
        total += size
        // The container gets the file as it is, also with a byte order mark.
        guard total <= Self.bytesMax, let bytes = host.read(path), !bytes.contains(0),
          let text = String(validating: bytes, as: UTF8.self)
        else { return nil }
        var file = MountedFile(path: path, text: text, isExecutable: isExecutable)
        file.isSecret =
          secretFiles.contains(path) || path.hasSuffix(".env") || path.lastComponent.hasPrefix(".env.")
          || text.includes("PRIVATE KEY-----")
        // Only a job file has the content of a mounted file.
        if host.sender == nil, !file.isSecret {
          file.spans = secrets.spans(ofFile: [(text, [])], named: path.lastComponent)
        }
        files.append(file)
      }
    }
    return files.isEmpty ? [] : files + placeholders
  }

  /// Whether a mount is one file that belongs into the job's variable, from where `nomad env` and `-from` can take it.
  func isSecretFile(_ files: [MountedFile], at path: String) -> Bool {
    files.map(\.path) == [path] && files[0].isSecret
  }

  func runsBundle(of source: String) -> Bool {
    host.sender != nil && host.running?.mounts.contains { $0.source == source && !$0.bundles.isEmpty } == true
  }

  func sendBundle(
    _ path: String, as source: String, to target: String, _ isReadOnly: Bool, at value: ComposeValue,
    for service: ComposeService
  ) throws {
    if isMissing(path) {
      note("\(host.relative(path)) is not here, so that of the running version is used.", at: value)
    } else {
      try (value["source"] ?? value).requireLocalChoice(of: "a file")
      try fence.admit(path, at: value.place)
    }
    // A web server's configuration says where it sends requests.
    let texts = isMissing(path) ? [host.running?.proxyRules[source] ?? ""] : (files(at: path) ?? []).map(\.text)
    service.mountedTexts += texts
    proxyRules[source] = ComposeService.proxyRules(in: texts)
    service.sentMounts.append((source, target, isReadOnly, path))
    list(source, at: target, isReadOnly, label: nil, for: service)
  }

  /// `kind` is `secrets` or `configs`.
  func read(_ entry: ComposeValue, of kind: String, for service: ComposeService) throws {
    let name = try (entry["source"] ?? entry).string()
    guard let declared = project.root[kind]?.peek(name) else {
      throw ComposeError("Declare \(name) under the file's \(kind).", at: entry.place)
    }
    let path = try declared["file"].map { host.absolute(try $0.string(), from: $0.place.base) }
    if let path, host.entry(path) != .missing { try declared["file"]?.requireLocalChoice(of: "a file") }
    try declared["environment"]?.requireLocalChoice(of: "a variable")
    try (entry["source"] ?? entry).requireLocalChoice(of: "one of the \(kind)")
    let target = host.absolute(entry["target"]?.text ?? name, from: kind == "secrets" ? "/run/secrets" : "/")
    let key = path.map { source($0, written: declared["file"]?.text ?? "", declared) } ?? kind + ":" + name
    if let path, kind == "configs", host.sender != nil, !isMissing(path) || runsBundle(of: key),
      !isSecretFile(files(at: path) ?? [], at: path)
    {
      return try sendBundle(path, as: key, to: target, true, at: declared, for: service)
    }
    list(key, at: target, true, label: nil, for: service)
    if let path, let kept = keptFiles(for: path, key, at: target, of: service) {
      note("\(host.relative(path)) is not here, so that of the running version is used.", at: declared)
      return send(kept, from: path, to: target, true, for: service)
    }
    let content = declared["content"]?.traced ?? declared["environment"]?.text.flatMap(project.variables.traced)
    let written = content.map { traced in
      let text = traced.text
      let spans = secrets.spans(ofFile: traced.runs, named: name)
      return [MountedFile(text: text, isSecret: text.includes("PRIVATE KEY-----"), spans: spans)]
    }
    guard var files = path.flatMap(files(at:)) ?? written else {
      let source = path.map { "\(host.relative($0)) is missing, or is no small text file" } ?? "it has no value here"
      throw ComposeError("\(service.name) needs \(name), but \(source). Give it a file.", at: declared.place)
    }
    for index in files.indices where kind == "secrets" { files[index].isSecret = true }
    if files.count == 1 { files[0].name = name }
    send(files, from: path ?? "", to: target, true, for: service)
  }

  func send(
    _ files: [MountedFile], from root: String, to target: String, _ isReadOnly: Bool, for service: ComposeService
  ) {
    service.mountedTexts += files.map(\.text)
    let hasSecrets = files.contains { file in
      let isReading = file.kept.flatMap { SecretTemplate.redirecting($0.text, at: variablePath) { $0 } } != nil
      return file.isSecret || !file.spans.isEmpty || isReading || isPrivate(file)
    }
    // Nothing in secrets/ can be executed.
    let folder = hasSecrets && !files.contains(where: \.isExecutable) ? "secrets/" : "local/"
    if folder == "secrets/" { service.secretFileBytes += files.reduce(0) { $0 + $1.text.utf8.count } }
    let place = (folder + target.lastComponent).unlike(service.binds.map { $0.cut(at: ":").head })
    service.binds.append("\(place):\(target)\(isReadOnly ? ":ro" : "")")
    if !hasSecrets, sendFolder(files, from: root, to: place, for: service) { return }
    let isSmall = files.reduce(0) { $0 + ($1.spans.isEmpty ? 0 : $1.text.utf8.count) } <= Self.hiddenBytesMax
    for file in files {
      let destination = place + (file.path ?? "").dropFirst(root.count)
      service.templates.block("template") { template in
        template.set("destination", destination)
        template.set("perms", file.isExecutable ? "755" : nil)
        if file.text.isEmpty { return template.set("data", "{{/* empty */}}") }
        guard file.isSecret || isPrivate(file) || (isSmall && !file.spans.isEmpty) else {
          return writeContent(of: file, to: &template)
        }
        let isPassword = file.isSecret || file.spans.contains(where: \.isPassword)
        let index = secrets.store(file.text, as: file.name ?? destination.lastComponent, isPassword: isPassword)
        template.set("data", SecretTemplate.reading(secrets.items[index].key, at: variablePath))
        if let path = file.path, file.isSecret { secretFiles.insert(path) }
      }
    }
  }

  /// A deploy hides the `content` of a config like a mounted file, if it is small.
  private func isPrivate(_ file: MountedFile) -> Bool {
    host.sender != nil && file.path == nil && (1...Self.hiddenBytesMax).contains(file.text.utf8.count)
  }

  /// One block for a whole folder also takes the files that are added later, such as migrations. Returns false if the
  /// files need blocks of their own.
  private func sendFolder(_ files: [MountedFile], from root: String, to place: String, for service: ComposeService)
    -> Bool
  {
    guard !root.isEmpty, case .folder(let names) = host.entry(root), !names.contains(".git") else { return false }
    let areAlike = files.allSatisfy { file in
      file.kept == nil && !file.text.isEmpty && file.isExecutable == files[0].isExecutable
        && file.path?.lastComponent.first != "." && !file.text.includes(SecretTemplate.delimiter)
    }
    guard areAlike else { return false }
    let isExecutable = files.first?.isExecutable == true
    var templates = JobTree()
    for file in files.sorted(by: { ($0.path ?? "").utf8.lexicographicallyPrecedes(($1.path ?? "").utf8) }) {
      templates.block("template") {
        $0.set("destination", place + (file.path ?? "").dropFirst(root.count))
        $0.set("perms", isExecutable ? "755" : nil)
        $0.set("left_delimiter", SecretTemplate.delimiter)
        $0.set("data", file.text)
      }
    }
    let source = JobTree.escaped(host.relative(root))
    let perms = isExecutable ? "\n    perms          = \"755\"" : ""
    let loop = """
      dynamic "template" {
        for_each = [for name in fileset("\(source)", "**") : name if substr(basename(name), 0, 1) != "."]

        content {
          destination    = "\(JobTree.escaped(place))/${template.value}"\(perms)
          left_delimiter = \(JobTree.quote(SecretTemplate.delimiter))
          data           = file("\(source)/${template.value}")
        }
      }
      """
    service.templates.append(templates, spelledAs: loop.parts(separatedBy: "\n"))
    return true
  }

  private func writeContent(of file: MountedFile, to template: inout JobTree) {
    if let kept = file.kept {
      template.set("left_delimiter", kept.delimiter)
      return template.set("data", kept.text)
    }
    var delimiter = SecretTemplate.delimiter
    if !file.spans.isEmpty || file.text.includes("{{") {
      while file.text.includes(delimiter) { delimiter = "[" + delimiter }
      template.set("left_delimiter", delimiter)
    }
    if !file.spans.isEmpty {
      let body = secrets.hiding(file.spans, in: file.text).joined {
        $0
      } secret: {
        SecretTemplate.reference(to: secrets.items[$0].key, delimiter: delimiter)
      }
      template.set("data", SecretTemplate.wrapping(body, at: variablePath, delimiter: delimiter))
    } else {
      template.set("data", term: .document(file.text, path: file.path.map(host.relative)))
    }
  }
}
