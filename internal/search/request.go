package search

import (
	"math"
	"slices"
	"strconv"

	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// The limits of a call.
const (
	ResultsMax    = 1_000_000 // the count of LIMIT in FT.SEARCH, as in Redis
	PropertiesMax = 4096      // that a call loads, computes or groups by
	StagesMax     = 1024
)

// defaultCount is the number of results without LIMIT.
const defaultCount = 10

// request holds the options common to FT.SEARCH and FT.AGGREGATE.
type request struct {
	index *index.Index
	query.Options
	text     string
	inFields []string
	filters  []query.Node // from options; the hits have to match them, too
	scorer   *index.Scorer
	stretch  uint64 // of BM25STD.TANH; 0: the default
	verbatim bool
	timeout  int64 // in milliseconds

	withCount    bool
	withoutCount bool
	namesDialect bool
	format       format
	expander     string
}

// newRequest takes the query. The shared options can be parsed without the index.
func newRequest(x *index.Index, version uint32, r *args.Reader) request {
	return request{
		index:   x,
		text:    r.Next(),
		timeout: index.DefaultTimeout,
		scorer:  index.ScorerOf(index.DefaultScorer, version),
		Options: query.Options{Version: version, Dialect: 1, Proximity: query.Proximity{Slop: query.AnySlop}},
	}
}

// parseOption parses an option of both commands, whose name has been taken.
func (q *request) parseOption(option string, r *args.Reader) {
	switch option {
	case "DIALECT":
		q.namesDialect = true
		q.Dialect = int(r.Int(1, 4))
	case "PARAMS":
		q.parseParams(r)
	case "VERBATIM":
		q.verbatim = true
	case "NOSTOPWORDS":
		q.KeepStopWords = true
	case "LANGUAGE":
		language := text.Lower(r.Next())
		q.Stemmer = text.StemmerOf(language)
		if q.Stemmer == nil {
			r.Fail(args.Unsupported("LANGUAGE " + language))
		}
	case "SCORER":
		name := r.Peek()
		r.Next()
		q.scorer = index.ScorerOf(name, q.Version)
		if q.scorer == nil {
			r.Fail(args.Unsupported("SCORER " + name))
		}
	case "BM25STD_TANH_FACTOR":
		q.parseStretch(option, r)
	case "SLOP":
		q.Slop = int(r.Int(query.AnySlop, math.MaxInt32))
	case "INORDER":
		q.InOrder = true
	case "INFIELDS":
		q.inFields = r.List()
	case "INKEYS":
		q.filters = append(q.filters, &query.Keys{Any: r.List()})
	case "TIMEOUT":
		q.timeout = r.Int(0, math.MaxInt64)
	case "WITHCOUNT", "WITHOUTCOUNT":
		q.withCount = option == "WITHCOUNT"
		q.withoutCount = option == "WITHOUTCOUNT"
	case "FORMAT":
		q.parseFormat(r)
	case "EXPANDER":
		q.parseExpander(r)
	case "PAYLOAD": // none of the scorers reads it
		r.Next()
	case "SUMMARIZE", "HIGHLIGHT":
		if q.isCurrent() {
			r.Fail(args.Errorf("%s is not supported on FT.AGGREGATE", option))
		}
		r.Fail(args.Unsupported(option))
	case "EXPLAINSCORE":
		r.Fail(args.Unsupported(option))
	default:
		r.Fail(args.Errorf("Unknown argument `%s`", option))
	}
}

// The values of EXPANDER that limit the other forms of a word.
const onlyStems, onlySynonyms = "SBSTEM", "SYNONYM"

func (q *request) parseExpander(r *args.Reader) {
	if !q.isCurrent() {
		r.Fail(args.Unsupported("EXPANDER"))
	}
	q.expander = r.Peek()
	r.Next()
	if !slices.Contains([]string{"DEFAULT", onlyStems, onlySynonyms}, q.expander) {
		r.Fail(args.Unsupported("EXPANDER " + q.expander))
	}
}

func (q *request) parseStretch(option string, r *args.Reader) {
	if !q.isCurrent() {
		r.Fail(args.Errorf("Unknown argument `%s`", option))
	} else if r.Len() == 0 {
		r.Fail(args.Errorf("Need an argument for %s", option))
	}
	q.stretch, _ = strconv.ParseUint(r.Next(), 10, 64)
	if q.stretch == 0 {
		r.Fail(args.Errorf("%s must be between 1 and 10000 inclusive", option)) // Redis takes larger ones, too
	}
}

func (q *request) parseParams(r *args.Reader) {
	if q.Params != nil {
		r.Fail(args.Error("Multiple PARAMS are not allowed. Parameters can be defined only once"))
	}
	q.Params = map[string]string{}
	list := r.List()
	if len(list)%2 != 0 {
		r.Fail(args.Error("Parameters must be specified in PARAM VALUE pairs"))
		return
	}
	for pair := range slices.Chunk(list, 2) {
		if _, twice := q.Params[pair[0]]; twice {
			r.Fail(args.Errorf("Duplicate parameter `%s`", pair[0]))
		}
		q.Params[pair[0]] = pair[1]
	}
}

// field returns a field that an option names. If it is missing or has another type, the reader fails.
func (q *request) field(r *args.Reader, name string, want schema.Type) *schema.Field {
	f := q.index.Field(name)
	if f == nil || f.Type != want {
		r.Fail(args.Errorf("Unknown %s field '%s'", want, name))
		return nil
	}
	return f
}

// parseLimit parses the offset and the count after LIMIT.
func parseLimit(r *args.Reader, countMax int64) (offset, count int64) {
	offset, count = r.Int(0, math.MaxInt64), r.Int(0, math.MaxInt64)
	switch {
	case count == 0 && offset != 0:
		r.Fail(args.Error("The `offset` of the LIMIT must be 0 when `num` is 0"))
	case count > countMax:
		r.Fail(args.Errorf("LIMIT exceeds maximum of %d", countMax))
	}
	const beyondAll = 1 << 61 // their sum must not overflow
	return min(offset, beyondAll), min(count, beyondAll)
}

// completeOptions fills in the options that depend on the index.
func (q *request) completeOptions(r *args.Reader) {
	if !q.verbatim && q.expander != onlyStems && q.index.HasSynonyms() {
		q.Synonyms = q.index
	}
	if q.verbatim || q.expander == onlySynonyms {
		q.Stemmer = nil
	} else if q.Stemmer == nil {
		q.Stemmer = q.index.Stemmer
	}
	for _, name := range q.inFields {
		if f := q.field(r, name, schema.Text); f != nil && !slices.Contains(q.Fields, f) {
			q.Fields = append(q.Fields, f)
		}
	}
}

// parseQuery parses the query, after a reader has taken all options.
func (q *request) parseQuery(r *args.Reader) (*query.Query, error) {
	q.completeOptions(r)
	if r.Err() != nil {
		return nil, r.Err()
	}
	if len(q.filters) > query.ClausesMax {
		return nil, args.Errorf("ERR a query may have up to %d clauses", query.ClausesMax)
	}
	parsed, err := query.Parse(q.text, q.index.Schema, q.Options)
	if err == nil && len(q.filters) > 0 {
		and := &query.And{Children: []query.Node{parsed.Root}, Proximity: query.Proximity{Slop: query.AnySlop}}
		for _, filter := range q.filters {
			and.Children = append(and.Children, &query.Weighted{Child: filter})
		}
		parsed.Root = and
	}
	return parsed, err
}
