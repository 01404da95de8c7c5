/// Formats a fixed-point number, rounded half away from zero. With more than one place, trailing zeros are removed.
func decimal(_ value: Double, places: Int) -> String {
  var scale = 1.0
  for _ in 0..<places { scale *= 10 }
  let scaled = Int64((value.magnitude * scale).rounded())
  let whole = scaled / Int64(scale)
  var fraction = String(scaled % Int64(scale))
  fraction = String(repeating: "0", count: max(0, places - fraction.count)) + fraction
  while places > 1, fraction.hasSuffix("0") { fraction.removeLast() }
  let sign = value < 0 && scaled != 0 ? "-" : ""
  return places == 0 || fraction.isEmpty ? "\(sign)\(whole)" : "\(sign)\(whole).\(fraction)"
}
