import Base
import Configuration

extension Block {
  /// Replaces the value of every item at any depth, or removes the item for nil.
  func rewriting(_ change: (Item) -> ConfigurationValue.Kind?) -> Block {
    func rewritten(_ kind: ConfigurationValue.Kind) -> ConfigurationValue.Kind {
      switch kind {
      case .block(let inner): .block(inner.rewriting(change))
      case .list(let values): .list(values.map { ConfigurationValue(rewritten($0.kind), at: $0.place) })
      case .text, .number, .boolean: kind
      }
    }
    var result = Block()
    for var item in items {
      guard let kind = change(item) else { continue }
      item.value.kind = rewritten(kind)
      result.items.append(item)
    }
    return result
  }

  /// An outline takes conditions together that exclude each other, and so may have a key twice.
  var mergingRepeats: Block {
    var result = Block()
    let groups = Dictionary(grouping: items) { [$0.key] + $0.labels.map(\.text) }
    for var item in items {
      guard let group = groups[[item.key] + item.labels.map(\.text)], group[0].place == item.place else { continue }
      if case .block = item.value.kind {
        item.value.kind = .block(Block(items: group.flatMap { $0.value.asBlock?.items ?? [] }).mergingRepeats)
      }
      result.items.append(item)
    }
    return result
  }
}

extension Block.Item {
  private var values: [ConfigurationValue] { if case .list(let list) = value.kind { [value] + list } else { [value] } }

  var texts: [String] {
    [key] + values.compactMap { if case .text(let text) = $0.kind { text } else { nil } }
  }

  /// The drivers' errors have no place, but quote the value.
  func isCause(of error: ConfigurationError) -> Bool {
    guard let found = error.place else { return texts.dropFirst().contains { error.message.contains($0.quoted) } }
    return ([place] + labels.map(\.place) + values.map(\.place)).contains(found)
  }
}
