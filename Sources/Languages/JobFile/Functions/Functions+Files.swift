import Base
import JSON

extension Function {
  static let files: [String: Function] = [
    "file": Function([.init("path", .string)]) { environment, values throws(FunctionError) in
      let path = values[0].text
      guard let text = String(validating: try read(path, files(environment)), as: UTF8.self) else {
        throw .call("\(path) is not UTF-8 text; read it with filebase64()")
      }
      return .string(text.normalized)
    },
    "filebase64": pathFunction("path") { path, files throws(FunctionError) in
      let bytes = try read(path, files)
      return .string(Base64.encode(bytes.bytes))
    },
    "fileexists": pathFunction("path") { path, files throws(FunctionError) in
      switch files.read(expanded(path, files)) {
      case .success, .failure(.tooLarge): return .bool(true)
      case .failure(.missing): return .bool(false)
      case .failure(.unreadable): throw .call("\(path) is a folder or a device; name a file")
      }
    },
    "fileset": Function([.init("path", .string), .init("pattern", .string)]) {
      environment, values throws(FunctionError) in
      let files = try files(environment)
      let pattern = values[1].text
      let found = files.list(expanded(values[0].text, files)).filter { PathText.matches($0, pattern) }
      return .set(of: found.map { .string($0.normalized) }, type: .string)
    },
    "basename": pathFunction("path") { path, _ in .string(PathText.base(path)) },
    "dirname": pathFunction("path") { path, _ in .string(PathText.directory(path)) },
    "pathexpand": pathFunction("path") { path, files in .string(expanded(path, files)) },
    "abspath": pathFunction("path") { path, files in
      .string((path.hasPrefix("/") ? path : files.currentDirectory + "/" + path).normalizedPath)
    },
  ]

  private typealias FileBody = @Sendable (String, JobFileSystem) throws(FunctionError) -> Value

  private static func pathFunction(_ name: String, _ body: @escaping FileBody) -> Function {
    Function([.init(name, .string)]) { environment, values throws(FunctionError) in
      let files = try files(environment)
      return try body(values[0].text, files)
    }
  }

  private static func files(_ environment: FunctionEnvironment) throws(FunctionError) -> JobFileSystem {
    guard let files = environment.files else {
      throw .call("files cannot be read here; only the nomad command reads them, for a job file")
    }
    return files
  }

  private static func expanded(_ path: String, _ files: JobFileSystem) -> String {
    path == "~" || path.hasPrefix("~/") ? files.homeDirectory + path.dropFirst() : path
  }

  private static func read(_ path: String, _ files: JobFileSystem) throws(FunctionError) -> [UInt8] {
    switch files.read(expanded(path, files)) {
    case .success(let bytes):
      guard bytes.count <= FunctionEnvironment.textBytesMax else { throw .call("\(path) is too large") }
      return bytes
    case .failure(.tooLarge): throw .call("\(path) is too large")
    case .failure(.missing):
      throw .call("\(path.normalizedPath) does not exist; check the path, which starts at the current folder")
    case .failure(.unreadable): throw .call("\(path) cannot be read; name a file that you may open")
    }
  }
}
