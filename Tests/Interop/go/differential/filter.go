package main

import (
	"fmt"
	"log"
	"net/url"

	"github.com/hashicorp/go-bexpr"
)

type record struct {
	ID          string
	Priority    int
	AllAtOnce   bool
	Datacenters []string
	Meta        map[string]string
}

var records []record

// This version of the library has no "any", "all" or "is nil", and treats missing keys differently.
var filters = grammar{
	"filter": `<e> | <e> | <e> | <e> | <e> | <e> <junk> | <junk> <e>`,
	"junk":   `( | ) | and | not | == | " | 1 | ID`,
	"e":      `<e> and <e> | <e> or <e> | not <e> | (<e>) | ( <e> )`,
	"e0": `<text> <equal> <value> | <text><equal><value> | <value> <in> <many> | <many> <contains> <value> |
		<text> <matches> <pattern> | Datacenters <empty> | Meta <empty> | Priority <equal> <number> |
		AllAtOnce <equal> <flag>`,
	"text":     `ID | Meta.team | Meta["team"] | Meta[ "a.b" ]`,
	"many":     `<text> | Datacenters | Meta`,
	"equal":    `== | !=`,
	"in":       `in | not in`,
	"contains": `contains | not contains`,
	"matches":  `matches | not matches`,
	"empty":    `is empty | is not empty`,
	"value":    `red | "red" | "r\x65d" | "" | e | job1 | 1 | -1.5 | dc1 | "dc2" | team | "é" | "\u00e9 x" | ` + "`blue`",
	"pattern":  `"^r" | "[0-3]$" | "(?i)BLUE|1" | e | "^\\pL x"`,
	"number":   `8 | 9 | 10 | "10" | "010" | "0xa" | -8 | 0`,
	"flag":     `true | false | "true" | 1 | F`,
}

func registerJobs() {
	for i := 0; i < 8; i++ {
		meta := map[string]string{"team": pick("red", "blue", ""), "a.b": pick("1", "é x"), pick("red", "e"): "x"}
		one := record{fmt.Sprint("job", i), 8 + i%3, i%2 == 0, []string{"dc1", "dc2", "red"}[i%3:], meta}
		records = append(records, one)
		body := job(one.ID)
		body["Priority"], body["AllAtOnce"] = one.Priority, one.AllAtOnce
		body["Datacenters"], body["Meta"] = one.Datacenters, one.Meta
		if !ask("PUT", "/v1/jobs", object{"Job": body}, new(any)) {
			log.Fatal("the agent refuses ", encode(body))
		}
	}
}

func tryFilter() (input, library, agent string) {
	input = filters.expand("filter", 1+random.Intn(4))
	library, agent = refused, refused
	if filter, err := bexpr.CreateFilter(input, nil, records); err == nil {
		if kept, err := filter.Execute(records); err == nil {
			library = names(kept.([]record))
		}
	}
	var kept []record
	if ask("GET", "/v1/jobs?filter="+url.QueryEscape(input), nil, &kept) {
		agent = names(kept)
	}
	return
}

func names(records []record) (text string) {
	for _, one := range records {
		text += one.ID + " "
	}
	return
}
