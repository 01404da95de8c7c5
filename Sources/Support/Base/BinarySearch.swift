/// Binary search for the first position in `0 ..< count` from which on `isReached` holds; `count` if there is none.
@inlinable @inline(__always)
public func firstPosition(of count: Int, where isReached: (Int) -> Bool) -> Int {
  var low = 0
  var high = count
  while low < high {
    let middle = (low + high) / 2
    if isReached(middle) { high = middle } else { low = middle + 1 }
  }
  return low
}
