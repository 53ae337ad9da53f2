package bounds

import (
	"strings"

	"redoubt/internal/command"
)

// searchCases are calls on documents. Schemas, queries and expressions are languages of their own, so no syntax yields
// these calls. Those before the last semicolon come first. A word that ends with > must not be part of a query.
var searchCases = []string{
	"FT.CREATE new SCHEMA " + schema, "FT.CREATE new PREFIX 1 nothing SCHEMA n NUMERIC",
	"FT.CREATE new SCHEMA { <element> TAG }",
	"FT.CREATE new PREFIX <times> { <element> } STOPWORDS <times> { <element> } SCHEMA n NUMERIC",
	"FT.CREATE <long> SCHEMA n NUMERIC",
	"FT.ALTER index SCHEMA ADD text AS copy TAG", "FT.DROPINDEX index", "FT.DROPINDEX index DD", "FT.DROP index",
	"FT.ALIASADD <long> index", "FT.ALIASUPDATE alias index", "FT.ALIASDEL alias", "FT._LIST", "FT.INFO index",
	"FT.TAGVALS index tag",

	"FT.SEARCH index * LIMIT 0 1000000", "FT.SEARCH index * SORTBY text DESC LIMIT <half> 10",
	"FT.SEARCH index * SORTBY n NOCONTENT",
	"FT.SEARCH index * RETURN <times> { <element> } LIMIT 0 <most>",
	"FT.SEARCH index * INKEYS <times> { doc:<element> }",
	"FT.SEARCH index 00*,*00 SLOP 0 WITHSCORES", "FT.SEARCH index w'*1*0?*'|%%%0000000%%%", "FT.SEARCH index <long>",
	"FT.SEARCH index @tag:{*01*|00*}-@n:[3,inf]~@place:[0,0,9999,km]",
	"FT.SEARCH index " + strings.Repeat("(-@n:[1,2])|", 300) + "x NOCONTENT",
	"FT.SEARCH index *=>[KNN,$k,@v,$v] PARAMS 4 k <most> v <element> NOCONTENT",
	"FT.SEARCH index @v:[VECTOR_RANGE,100,$v]=>{$YIELD_DISTANCE_AS:d} PARAMS 2 v <element> SORTBY d",

	"FT.SEARCH index 00* HIGHLIGHT TAGS <long> x", "FT.SEARCH index 00* SUMMARIZE LIMIT 0 <most>",
	"FT.PROFILE index SEARCH QUERY 00*|-@n:[1,2]", "FT.PROFILE index AGGREGATE QUERY * GROUPBY 1 @tag",
	"FT.HYBRID index SEARCH 00* VSIM @v $v KNN 2 K <most> COMBINE RRF 2 WINDOW <most> NOSORT PARAMS 2 v <element>",

	"FT.AGGREGATE index * LOAD * WITHCURSOR", "FT.AGGREGATE index * SORTBY 2 @text DESC MAX <most>",
	"FT.AGGREGATE index * GROUPBY 2 @text @tag",
	"FT.AGGREGATE index * GROUPBY 0 REDUCE TOLIST 1 text REDUCE QUANTILE 2 n 0.5 REDUCE RANDOM_SAMPLE 2 text 1000",
	"FT.AGGREGATE index * APPLY split(@text,'.') AS a APPLY @a AS b GROUPBY 2 @a @b REDUCE COUNT_DISTINCT 1 a",
	"FT.AGGREGATE index * " + strings.Repeat("APPLY format('%s%s',@text,@text) AS text ", 40),
	"FT.AGGREGATE index * FILTER contains(@text,'00')^2>geodistance(@place,'1,1')",

	"FT.SYNUPDATE index group { <element> }", "FT.SYNUPDATE index <long> <long>", "FT.SYNADD index <long>",
	"FT.SYNUPDATE index group { <element> }; FT.SYNDUMP index",
	"FT.SYNUPDATE index group x { <element> }; FT.SEARCH index x",
	"FT.EXPLAIN index <long>", "FT.EXPLAINCLI index " + strings.Repeat("~", 100) + strings.Repeat("x,", 4000),
	"FT.CREATE new FILTER " + strings.Repeat("contains(@text,'0')+", 1000) + "1 SCHEMA n NUMERIC; SWEEPEXPIRED 512",

	"HSET doc:<element> text <long> tag <long>", "DEL { doc:<element> }", "RENAME doc:<element> doc:new",
	"PEXPIRE doc:<element> 1",
	"FT.CREATE new SCHEMA " + schema + "; SWEEPEXPIRED 512", "FT.DROPINDEX index DD; SWEEPEXPIRED 512",
}

// searchCasesOf returns the searchCases of a command.
func searchCasesOf(spec *command.Spec) (cases []*testCase) {
	for _, line := range searchCases {
		c := &testCase{kind: documents, mustNotFail: spec.Flags&command.Internal != 0}
		for call := range strings.SplitSeq(line, ";") {
			if c.template != nil {
				c.before = append(c.before, c.template)
			}
			c.template = parse(call)
		}
		if c.template[0] == spec.Name {
			cases = append(cases, c)
		}
	}
	return cases
}

func usesIndexes(spec *command.Spec) bool {
	return spec.Category == command.CategorySearch && len(spec.Keys) == 0
}
