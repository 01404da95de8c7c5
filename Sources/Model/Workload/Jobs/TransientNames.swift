/// Names of files that programs usually make again, or that two instances can write side by side. They decide only
/// whether a service may have a canary. What is written under them is kept like anything else.
public enum TransientNames {
  private static let names: Set<Substring> = [
    "node_modules", "bower_components", "vendor", "bundle", "deps", "_build", "build", "dist", "target", "obj", "bin",
    "venv", ".venv", "__pycache__", "staticfiles", "tmp", ".tmp", ".cache", ".next", ".nuxt", ".output", ".svelte-kit",
    ".angular", ".vite", ".turbo", ".parcel-cache", ".pnpm-store", ".npm", ".yarn", ".gradle", ".m2", ".pytest_cache",
    ".mypy_cache", "log", "logs",
  ]
  private static let endings: [String] = [
    ".log", ".pid", ".pyc", ".lock", "-lock.json", ".sock", ".tsbuildinfo", ".egg-info", "-shm",
  ]

  /// For one name in a folder.
  public static func contains(_ name: String) -> Bool {
    names.contains(name[...]) || endings.contains(where: name.hasSuffix)
  }

  /// For an absolute path in a container.
  public static func contains(path: String) -> Bool {
    let parts = path.split(separator: "/")
    let isOfSystem = [["run"], ["var", "run"], ["var", "cache"], ["sys"]].contains { parts.starts(with: $0) }
    return isOfSystem || parts.last.map(names.contains) == true
  }
}
