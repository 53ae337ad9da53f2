package rebuild

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/redis/rdb"
)

// The encoding versions of rdb.IndexType, each named after the feature it introduced.
const (
	encodingFirst    = 17 // of RediSearch 2.0
	encodingPaths    = 18
	encodingVectors  = 19
	encodingBlobSize = 20
	encodingMulti    = 21
	encodingTiers    = 22
	encodingShapes   = 23
	encodingIndexAll = 24 // of Redis 8.0
	encodingVamana   = 25 // vector fields have no capacities any more
	encodingRerank   = 27 // the latest that is known
)

// The flags of an index.
const (
	storesOffsets     = 0x01
	storesFields      = 0x02
	hasStopWords      = 0x08
	storesFrequencies = 0x10
	storesHighlights  = 0x40
	hasManyTextFields = 0x80
	hasSynonyms       = 0x100
	isTemporary       = 0x200
)

// Field types, and the field flags that are not in fieldFlags.
const (
	textField    = 0x01
	numericField = 0x02
	geoField     = 0x04
	tagField     = 0x08
	vectorField  = 0x10
	shapeField   = 0x20

	isPhonetic      = 0x08
	isDynamic       = 0x10
	isCaseSensitive = 1 << 32 // it is stored with the options of tags
)

var fieldFlags = map[string]uint64{
	"SORTABLE": 0x01, "NOSTEM": 0x02, "NOINDEX": 0x04, "UNF": 0x20, "WITHSUFFIXTRIE": 0x40,
	"INDEXEMPTY": 0x100, "INDEXMISSING": 0x200, "CASESENSITIVE": isCaseSensitive,
}

// Names for the enumerations that a file stores as numbers.
var (
	languages = strings.Fields(`english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian
		italian indonesian irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian
		serbian yiddish`)
	algorithms  = []string{"FLAT", "HNSW", "TIERED", "SVS-VAMANA"}
	vectorTypes = []string{"FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"}
	metrics     = []string{"L2", "IP", "COSINE"}
	coordinates = []string{"FLAT", "SPHERICAL"}
)

// IndexesInFile reads the data of rdb.IndexType in an RDB file. If some of the data cannot be read, the last Index says
// so.
func IndexesInFile(data *rdb.ModuleReader) (all []Index) {
	r := indexReader{ModuleReader: data, encoding: data.Version()}
	if r.encoding < encodingFirst || r.encoding > encodingRerank {
		return []Index{{
			Lost: fmt.Sprintf("the search indexes (%s): their encoding %d is not known here",
				rdb.IndexType, r.encoding),
		}}
	}
	for left := r.Unsigned(); left > 0; left-- {
		x := r.index()
		if r.Failed() || r.strange || left == 1 && !r.Done() {
			lost := fmt.Sprintf("search index %+.100q and %d more (%s): the definition can't be read",
				x.Name, left-1, rdb.IndexType)
			return append(all, Index{Name: x.Name, Lost: lost})
		}
		all = append(all, x)
	}
	return all
}

// indexReader decodes index definitions. They are not delimited, so one unrecognised definition makes the rest
// unreadable.
type indexReader struct {
	*rdb.ModuleReader
	encoding uint64
	strange  bool // a field has a type whose layout is not known
}

// text reads a string that may end with a zero byte.
func (r *indexReader) text() string { return strings.TrimSuffix(string(r.String()), "\x00") }

func (r *indexReader) optionalText() string {
	if r.Unsigned() == 0 {
		return ""
	}
	return r.text()
}

func (r *indexReader) integer() string { return strconv.FormatUint(r.Unsigned(), 10) }
func (r *indexReader) float() string   { return strconv.FormatFloat(r.Double(), 'g', -1, 64) }

// name reads a number and returns its name, or its digits if it has none.
func (r *indexReader) name(names []string) string {
	n := r.Unsigned()
	if n < uint64(len(names)) {
		return names[n]
	}
	return strconv.FormatUint(n, 10)
}

// skipIf passes over a number that only tunes Redis's own data structures, if the encoding has it.
func (r *indexReader) skipIf(present bool) {
	if present {
		r.Unsigned()
	}
}

// each reads a count and calls read that many times.
func (r *indexReader) each(read func()) {
	for left := r.Unsigned(); left > 0 && !r.Failed() && !r.strange; left-- {
		read()
	}
}

func (r *indexReader) texts() (all []string) {
	r.each(func() { all = append(all, r.text()) })
	return all
}

func (r *indexReader) index() Index {
	x := Index{Name: r.text()}
	flags := r.Unsigned()
	var w, schema words
	r.each(func() { r.field(&schema) })
	r.rule(&w)
	if flags&hasStopWords != 0 {
		w.addList("STOPWORDS", r.texts())
	}
	if flags&hasSynonyms != 0 {
		r.each(func() { x.addSynonym(r.text(), r.texts()) })
	}
	milliseconds := r.Unsigned()
	w.addIf(flags&isTemporary != 0, "TEMPORARY", strconv.FormatUint(milliseconds/1000, 10))
	w.addIf(flags&hasManyTextFields != 0, "MAXTEXTFIELDS")
	w.addIf(flags&storesOffsets == 0, "NOOFFSETS")
	w.addIf(flags&storesHighlights == 0, "NOHL")
	w.addIf(flags&storesFields == 0, "NOFIELDS")
	w.addIf(flags&storesFrequencies == 0, "NOFREQS")
	x.Definition = slices.Concat(w, words{"SCHEMA"}, schema)
	x.Aliases = r.texts()
	return x
}

// rule reads the rule that selects which keys are indexed.
func (r *indexReader) rule(w *words) {
	w.add("ON", r.text())
	w.addList("PREFIX", r.texts())
	filter := r.optionalText()
	w.addIf(filter != "", "FILTER", filter)
	for _, option := range []string{"LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"} {
		w.addSource(option, r.optionalText())
	}
	score := r.float()
	language := r.name(languages)
	w.addIf(score != "1", "SCORE", score)
	w.addIf(language != languages[0], "LANGUAGE", language)
	w.addIf(r.encoding >= encodingIndexAll && r.Unsigned() != 0, "INDEXALL", "ENABLE")
}

func (r *indexReader) field(w *words) {
	name := r.text()
	identifier := name
	if r.encoding >= encodingPaths && r.Unsigned() != 0 {
		identifier = r.text()
	}
	w.addPlace(identifier, name)
	// The last is the position among the sortable fields.
	kind := r.Unsigned()
	flags := r.Unsigned()
	_ = r.Unsigned()
	switch {
	case flags&isDynamic != 0:
		r.strange = true
	case kind == textField:
		_ = r.Unsigned()
		weight := r.float()
		w.add("TEXT")
		w.addIf(weight != "1", "WEIGHT", weight)
		w.addIf(flags&isPhonetic != 0, "PHONETIC", "dm:en") // Redis has one matcher for all languages
	case kind == numericField:
		w.add("NUMERIC")
	case kind == geoField:
		w.add("GEO")
	case kind == tagField:
		flags |= r.Unsigned() & 1 * isCaseSensitive
		separator := r.text()
		w.add("TAG")
		w.addIf(separator != "", "SEPARATOR", separator)
	case kind == vectorField && r.encoding >= encodingVectors:
		r.vector(w)
	case kind == shapeField && r.encoding >= encodingShapes:
		w.add("GEOSHAPE", r.name(coordinates))
	case kind == shapeField:
		w.add("GEOSHAPE", coordinates[0])
	default:
		r.strange = true
	}
	w.addFlags(func(flag string) bool { return flags&fieldFlags[flag] != 0 })
}

func (r *indexReader) vector(w *words) {
	r.skipIf(r.encoding >= encodingBlobSize)
	algorithm := r.name(algorithms)
	hasCapacity := r.encoding < encodingVamana
	if algorithm == "TIERED" && r.encoding >= encodingTiers {
		algorithm = r.name(algorithms)
		r.Unsigned() // when vectors move from one tier to the next
	}
	options := words{"TYPE", r.name(vectorTypes), "DIM", r.integer(), "DISTANCE_METRIC", r.name(metrics)}
	r.skipIf(r.encoding >= encodingMulti)
	r.skipIf(hasCapacity)
	switch algorithm {
	case "FLAT":
		r.skipIf(hasCapacity) // the size of blocks
	case "HNSW":
		options.add("M", r.integer(), "EF_CONSTRUCTION", r.integer(), "EF_RUNTIME", r.integer())
		if r.encoding >= encodingVamana {
			epsilon := r.float()
			options.addIf(epsilon != "0", "EPSILON", epsilon)
		}
		r.skipIf(r.encoding >= encodingRerank)
	case "SVS-VAMANA":
		for range 5 { // the compression, and sizes of the graph
			r.Unsigned()
		}
		r.Double()
	default:
		r.strange = true
	}
	w.add("VECTOR")
	w.addList(algorithm, options)
}
