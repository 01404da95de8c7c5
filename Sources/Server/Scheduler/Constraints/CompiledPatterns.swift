import Patterns
import Synchronization

/// A cache of compiled regular expressions. Conditions are rebuilt for each group and each search, so without the cache
/// a job could multiply the cost of compiling at will.
public enum CompiledPatterns {
  private struct Cache {
    /// Nil: the text is invalid.
    var patterns: [String: Pattern?] = [:]
    var weight = 0
  }

  private static let cache = Mutex(Cache())
  /// The cache's capacity, in units of `Pattern.size`: enough for any job that passes admission. A full cache is
  /// emptied.
  private static let weightMax = 2_000_000
  private static let weightPerEntry = 64

  /// Empties the cache. Even a short pattern takes some 7 KB, so those of deleted jobs must not stay until it is full.
  public static func removeAll() { cache.withLock { $0 = Cache() } }

  /// Nil if the text is invalid.
  static func pattern(_ text: String) -> Pattern? {
    if let known = cache.withLock({ $0.patterns[text] }) { return known }
    let pattern = try? Pattern(text)
    let weight = weightPerEntry + text.utf8.count / 8 + (pattern?.size ?? 0)
    cache.withLock {
      if $0.weight + weight > weightMax { $0 = Cache() }
      $0.patterns.updateValue(pattern, forKey: text)
      $0.weight += weight
    }
    return pattern
  }
}
