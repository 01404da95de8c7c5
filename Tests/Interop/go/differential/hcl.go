package main

import (
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty/function"
	. "github.com/zclconf/go-cty/cty/function/stdlib"
)

var context = &hcl.EvalContext{Functions: map[string]function.Function{
	"abs": AbsoluteFunc, "can": tryfunc.CanFunc, "ceil": CeilFunc, "chomp": ChompFunc, "chunklist": ChunklistFunc,
	"coalesce": CoalesceFunc, "coalescelist": CoalesceListFunc, "compact": CompactFunc, "concat": ConcatFunc,
	"contains": ContainsFunc, "csvdecode": CSVDecodeFunc, "distinct": DistinctFunc, "element": ElementFunc,
	"flatten": FlattenFunc, "floor": FloorFunc, "format": FormatFunc, "formatdate": FormatDateFunc,
	"formatlist": FormatListFunc, "indent": IndentFunc, "index": IndexFunc, "join": JoinFunc,
	"jsondecode": JSONDecodeFunc, "jsonencode": JSONEncodeFunc, "keys": KeysFunc, "length": LengthFunc,
	"lookup": LookupFunc, "lower": LowerFunc, "max": MaxFunc, "merge": MergeFunc, "min": MinFunc,
	"parseint": ParseIntFunc, "pow": PowFunc, "range": RangeFunc, "regex_replace": RegexReplaceFunc,
	"replace": ReplaceFunc, "setintersection": SetIntersectionFunc, "setproduct": SetProductFunc,
	"setunion": SetUnionFunc, "signum": SignumFunc, "slice": SliceFunc, "sort": SortFunc, "split": SplitFunc,
	"strlen": StrlenFunc, "strrev": ReverseFunc, "substr": SubstrFunc, "timeadd": TimeAddFunc, "title": TitleFunc,
	"trim": TrimFunc, "trimprefix": TrimPrefixFunc, "trimspace": TrimSpaceFunc, "trimsuffix": TrimSuffixFunc,
	"try": tryfunc.TryFunc, "upper": UpperFunc, "values": ValuesFunc, "zipmap": ZipmapFunc,
}}

// Mostly well typed, so that most expressions have a value.
var expressions = grammar{
	"any": `<n> | <s> | <s> | <b> | <l> | <l> | <m> | <mixed>`,
	"mixed": `null | (<b> ? <any> : <any>) | try(<any>, <s>) | coalesce(<any>, <any>) | element(<l>, <i>) | <l>[<i>] |
		index(<l>, <i>) | lookup(<m>, <key>, <any>) | <m>.a | <m>[<key>] | jsondecode(jsonencode(<any>)) | "${<any>}"`,
	"i":  `0 | 0 | 1 | 1 | 2 | 3 | 7`,
	"n0": `<i> | <i> | -1 | -4 | 0.5 | 2.25 | 0.1 | 1e3 | 255 | "12" | 4294967296`,
	"n": `<n> + <n> | <n> - <n> | <n> * <n> | <n> / 4 | <n> % 3 | (<n>) | -<n> | abs(<n>) | ceil(<n>) | floor(<n>) |
		max(<n>, <n>) | min([<n>, <n>]...) | signum(<n>) | pow(<i>, <i>) | length(<l>) | strlen(<s>) |
		parseint(<s>, 16) | (<b> ? <n> : <n>)`,
	"b0": `true | false | true | false | "true"`,
	"b": `(<n> < <n>) | (<n> >= <n>) | (<any> == <any>) | (<l> != <l>) | <b> && <b> | <b> || <b> | !<b> | can(<any>) |
		contains(<l>, <any>)`,
	"key": `"a" | "b" | "c d" | "1"`,
	"s0":  `<key> | "" | "ab,c" | " Hello wORLD " | "é日本ß" | "x\ny\n" | "a_b-c.d" | "10" | "\"\\" | "$${x}" | "," | 5`,
	"s": `"a${<s>}b${<n>}" | " ${~ <s> ~} ." | "%{ if <b> }y%{ else ~} n%{ endif }" | upper(<s>) | lower(<s>) |
		"%{ for i, v in <l> }${i}=${v},%{ endfor }" | title(<s>) | chomp(<s>) | trimspace(<s>) | trim(<s>, <s>) |
		trimprefix(<s>, <s>) | trimsuffix(<s>, <s>) | strrev(<s>) | substr(<s>, <n0>, <n0>) | indent(<i>, <s>) |
		replace(<s>, <s>, <s>) | regex_replace(<s>, <pattern>, "[$1]") | join(<s>, <l>) | jsonencode(<any>) |
		format("%<width><verb>", <n>) | format("%<width>s %q", <s>, <s>) | format("%[2]v %[1]t%%", <b>, <any>) |
		formatdate("<date> <date>", <time>) | <time>`,
	"pattern": `"(.)" | "^" | "([a-c]*)" | "\\s+" | "(?i)(h|l)+" | "$"`,
	"width":   `1 | 6 | -6 | 06 | + | .2 | 8.3 | +07.1`,
	"verb":    `d | f | e | g | x | X | o | b | v | s`,
	"date":    `YYYY-MM-DD | YY/M/D | MMM | MMMM | EEE | EEEE | hh:mm:ss | H AA | HH aa | Z | ZZZ | ZZZZZ | 'at' | x`,
	"time0":   `"2024-02-29T00:05:09Z" | "1999-12-31T23:59:59-05:30" | "2030-06-01T12:00:00+02:00"`,
	"time":    `timeadd(<time>, "<i>h<i>m") | timeadd(<time>, "-<i>000.5h")`,
	"l0":      `[] | ["b", "a", "b"] | [3, 1, 20] | ["", 1, true] | range(3) | split(",", "x,y")`,
	"l": `[<any>, <any>] | [<s>, <s>, <s>,] | concat(<l>, <l>) | distinct(<l>) | compact(<l>) | flatten([<l>, <l>]) |
		sort(<l>) | slice(<l>, <i>, <i>) | chunklist(<l>, <i>) | coalescelist(<l>, <l>) | split(<s>, <s>) | keys(<m>) |
		values(<m>) | range(<n0>, <i>) | setunion(<l0>, <l0>) | setintersection(<l0>, <l0>) | setproduct(<l0>, <l0>) |
		[for v in <l> : v if <b>] | [for k, v in <m> : [k, v]] | ([<m>, <m>][*].a) | formatlist("%v-%v", <l>, <any>) |
		(<b> ? <l> : <l>) | csvdecode("a,b\n1,${<s>}")`,
	"m0": `{} | {a = 1, b = "x"} | {"c d" : [1], a : null} | {a = "y"}`,
	"m": `{a = <any>, (<s>) = <any>} | merge(<m>, <m>) | zipmap(<l>, <l>) | {for i, v in <l> : v => i} |
		{for v in <l> : <key> => v...} | (<b> ? <m> : <m>)`,
}

func tryExpression() (input, library, agent string) {
	input = expressions.expand("any", 2+random.Intn(3))
	source := "jsonencode([" + input + "])"
	library, agent = refused, refused
	if parsed, problems := hclsyntax.ParseExpression([]byte(source), "", hcl.InitialPos); !problems.HasErrors() {
		if value, problems := parsed.Value(context); !problems.HasErrors() && value.IsKnown() {
			library = value.AsString()
		}
	}
	// Our null has no type, so some mixed collections pass that the library refuses.
	if library == refused && strings.Contains(input, "null") &&
		(strings.Contains(input, " ? ") || strings.Contains(input, "distinct")) {
		return tryExpression()
	}
	var answer struct{ Name string }
	if ask("POST", "/v1/jobs/parse", object{"JobHCL": "job \"j\" {\nname = " + source + "\n}"}, &answer) {
		agent = answer.Name
	}
	return
}
