import Base

extension Function {
  static let times: [String: Function] = [
    "formatdate": Function([.init("format", .string), .init("time", .string)]) { _, values throws(FunctionError) in
      let time: DateTime
      do throws(DateTime.ParseError) {
        time = try DateTime(values[1].text)
      } catch {
        throw .argument(1, "not a valid RFC3339 timestamp: \(error.text)")
      }
      return .string(try format(time, by: values[0].text))
    },
    "timeadd": Function([.init("timestamp", .string), .init("duration", .string)]) { _, values throws(FunctionError) in
      let time: DateTime
      do throws(DateTime.ParseError) {
        time = try DateTime(values[0].text)
      } catch {
        throw .call("not a valid RFC3339 timestamp: \(error.text)")
      }
      do throws(ConversionError) {
        return .string(time.adding(try DurationText.parse(values[1].text)).text)
      } catch {
        throw .call(error.text)
      }
    },
  ]

  private static let months = [
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
  ]
  private static let weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"]

  /// Runs of one letter are verbs; text in single quotes is literal, and `''` is one `'`.
  private static func format(_ time: DateTime, by format: String) throws(FunctionError) -> String {
    var rest = Array(format.unicodeScalars)[...]
    var text = ""
    while let scalar = rest.first {
      if scalar == "'" {
        text += try literal(&rest)
      } else if scalar.properties.isAlphabetic, scalar.isASCII {
        let verb = rest.prefix { $0 == scalar }
        rest = rest[verb.endIndex...]
        text += try value(of: String(String.UnicodeScalarView(verb)), at: time)
      } else {
        text.unicodeScalars.append(scalar)
        rest.removeFirst()
      }
    }
    return text
  }

  private static func literal(_ rest: inout ArraySlice<Unicode.Scalar>) throws(FunctionError) -> String {
    rest.removeFirst()
    var text = String.UnicodeScalarView()
    if rest.first == "'" {
      rest.removeFirst()
      return "'"
    }
    while let scalar = rest.popFirst() {
      guard scalar == "'" else {
        text.append(scalar)
        continue
      }
      guard rest.first == "'" else { return String(text) }
      text.append("'")
      rest.removeFirst()
    }
    throw .argument(0, "unterminated literal '")
  }

  private static func value(of verb: String, at time: DateTime) throws(FunctionError) -> String {
    let hour = time.local.hour % 12 == 0 ? 12 : time.local.hour % 12
    switch verb {
    case "YYYY": return time.local.year.digits(4)
    case "YY": return (time.local.year % 100).digits(2)
    case "M": return "\(time.local.month)"
    case "MM": return time.local.month.digits(2)
    case "MMM": return String(months[time.local.month - 1].prefix(3))
    case "MMMM": return months[time.local.month - 1]
    case "D": return "\(time.local.day)"
    case "DD": return time.local.day.digits(2)
    case "EEE": return String(weekdays[time.weekday].prefix(3))
    case "EEEE": return weekdays[time.weekday]
    case "h": return "\(time.local.hour)"
    case "hh": return time.local.hour.digits(2)
    case "H": return "\(hour)"
    case "HH": return hour.digits(2)
    case "AA": return time.local.hour < 12 ? "AM" : "PM"
    case "aa": return time.local.hour < 12 ? "am" : "pm"
    case "m": return "\(time.local.minute)"
    case "mm": return time.local.minute.digits(2)
    case "s": return "\(time.local.second)"
    case "ss": return time.local.second.digits(2)
    case "Z": return time.offset == 0 ? "Z" : time.offsetText(colon: true)
    case "ZZZ": return time.offset == 0 ? "UTC" : time.offsetText(colon: false)
    case "ZZZZ": return time.offsetText(colon: false)
    case "ZZZZZ": return time.offsetText(colon: true)
    default: throw .argument(0, "invalid date format verb \"\(verb)\"\(rule(verb.first))")
    }
  }

  private static func rule(_ letter: Character?) -> String {
    switch letter {
    case "Y": ": year must either be \"YY\" or \"YYYY\""
    case "M": ": month must be \"M\", \"MM\", \"MMM\", or \"MMMM\""
    case "D": ": day of month must either be \"D\" or \"DD\""
    case "E": ": day of week must either be \"EEE\" or \"EEEE\""
    case "h": ": 24-hour must either be \"h\" or \"hh\""
    case "H": ": 12-hour must either be \"H\" or \"HH\""
    case "A", "a": ": must be \"\(letter == "A" ? "AA" : "aa")\""
    case "m": ": minute must either be \"m\" or \"mm\""
    case "s": ": second must either be \"s\" or \"ss\""
    case "Z": ": timezone must be Z, ZZZ, ZZZZ, or ZZZZZ"
    default: ""
    }
  }
}
