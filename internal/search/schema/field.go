package schema

import (
	"fmt"
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/search/args"
	"redoubt/internal/search/vector"
)

// Type is the type of a field, by its name in FT.CREATE.
type Type string

// The types of fields.
const (
	Text    Type = "TEXT"
	Tag     Type = "TAG"
	Numeric Type = "NUMERIC"
	Geo     Type = "GEO"
	Vector  Type = "VECTOR"
)

// weightMax keeps the length of a document, which counts each term by its weight, far from an overflow.
const weightMax = 1 << 20

// Field is one value of the documents that an index covers.
type Field struct {
	Place
	Name   string // in queries
	Number int    // in Schema.Fields
	Type   Type

	Sortable, Unnormalised, NoIndex      bool
	IndexMissing, IndexEmpty, SuffixTrie bool

	Weight float64 // of Text
	NoStem bool

	Separator     string // of Tag: one byte, or none
	CaseSensitive bool

	Space     vector.Space // of Vector
	Algorithm string       // FLAT or HNSW
	Tuning    Tuning

	schema *Schema
}

// Tag returns a tag as the index stores it.
func (f *Field) Tag(tag string) string {
	if f.CaseSensitive {
		return tag
	}
	return f.schema.Lower(tag)
}

// HNSW is the algorithm by which an application allows approximate searches.
const HNSW = "HNSW"

// Tuning holds the HNSW parameters. Only Runtime has any effect, but clients expect FT.INFO to report them all.
type Tuning struct {
	M, Construction, Runtime int64
	Epsilon                  float64
}

func (s *Schema) parseField(r *args.Reader) {
	f := &Field{Number: len(s.Fields), Weight: 1, schema: s}
	f.Name = r.Next()
	place, err := s.PlaceOf(f.Name)
	if jsonpath.IsLimit(err) && s.Version >= gate.NamedLimits {
		r.Fail(args.Error(err.Error()))
	} else if err != nil {
		r.Fail(args.Errorf("Invalid JSONPath '%s'", f.Name))
	}
	f.Place = place
	if r.Take("AS") {
		f.Name = r.Next()
	}
	switch {
	case len(s.Fields) == FieldsMax:
		r.Fail(args.Errorf("Schema is limited to %d fields", FieldsMax))
	case s.byName[f.Name] != nil:
		r.Fail(args.Existsf("Duplicate field in schema - %s", f.Name))
	case r.Len() == 0:
		r.Fail(args.Errorf("Field `%s` does not have a type", f.Name))
	}
	f.Type = Type(r.Option())
	switch f.Type {
	case Text, Numeric, Geo:
	case Tag:
		if !s.JSON {
			f.Separator = ","
		}
	case Vector:
		f.parseVector(r)
	case "GEOSHAPE":
		r.Fail(args.Unsupported("GEOSHAPE"))
	default:
		r.Fail(args.Errorf("Invalid field type for field `%s`", f.Name))
	}
	for f.parseOption(r) {
	}
	s.Fields = append(s.Fields, f)
	s.byName[f.Name] = f
}

// parseOption parses an option of the field, and reports whether there was one. Any other word begins the next field.
func (f *Field) parseOption(r *args.Reader) bool {
	isText, isTag := f.Type == Text, f.Type == Tag
	switch {
	case beginsField(r):
		return false
	case f.Type != Vector && r.Take("SORTABLE"):
		f.Sortable = true
	case f.Sortable && r.Take("UNF"):
		f.Unnormalised = true
	case f.Type != Vector && r.Take("NOINDEX"):
		f.NoIndex = true
	case r.Take("INDEXMISSING"):
		f.IndexMissing = true
	case (isText || isTag) && r.Take("INDEXEMPTY"):
		f.IndexEmpty = true
	case (isText || isTag) && r.Take("WITHSUFFIXTRIE"):
		f.SuffixTrie = true
	case isText && r.Take("NOSTEM"):
		f.NoStem = true
	case isText && r.Take("WEIGHT"):
		f.Weight = r.Float()
		f.checkLimit(r, f.Weight, weightMax)
		if f.Weight < 0 {
			r.Bad("Value is outside acceptable bounds")
		}
	case isText && r.Take("PHONETIC"):
		r.Fail(args.Unsupported("PHONETIC"))
	case isTag && r.Take("CASESENSITIVE"):
		f.CaseSensitive = true
	case isTag && r.Take("SEPARATOR"):
		f.Separator = r.Next()
		if len(f.Separator) != 1 {
			r.Fail(args.Errorf("Tag separator must be a single character. Got `%s`", f.Separator))
		}
	default:
		return false
	}
	return true
}

// beginsField reports whether a word that looks like an option is really a field name, because no option value follows
// it. FT.ALTER appends to the stored definition, so a field named "weight" can end up right after a TEXT field.
func beginsField(r *args.Reader) bool {
	return slices.Contains([]string{"WEIGHT", "SEPARATOR", "PHONETIC"}, r.Peek()) &&
		slices.Contains([]Type{"AS", Text, Tag, Numeric, Geo, Vector}, Type(r.PeekAt(1)))
}

func (f *Field) parseVector(r *args.Reader) {
	f.Algorithm = r.Option()
	switch f.Algorithm {
	case "FLAT", HNSW:
	case "SVS-VAMANA":
		r.Fail(args.Unsupported(f.Algorithm))
	default:
		r.Fail(args.Error("Bad arguments for vector similarity algorithm: Unknown argument"))
	}
	f.Tuning = Tuning{M: 16, Construction: 200, Runtime: 10, Epsilon: 0.01}
	r.Sublist(f.parseVectorOption)
	missing := ""
	switch {
	case f.Space.Type == "":
		missing = "TYPE"
	case f.Space.Dimensions == 0:
		missing = "DIM"
	case f.Space.Metric == "":
		missing = "DISTANCE_METRIC"
	default:
		return
	}
	r.Fail(args.Errorf("Missing mandatory parameter: cannot create %s index without specifying %s argument",
		f.Algorithm, missing))
}

// checkLimit fails if the value of an option is too high.
func (f *Field) checkLimit(r *args.Reader, value float64, limit int) {
	switch {
	case value <= float64(limit):
	case f.schema.Version >= gate.NamedLimits:
		r.Bad(fmt.Sprintf("Value is outside acceptable bounds (at most %d)", limit))
	default:
		r.Bad("Value is outside acceptable bounds")
	}
}

func (f *Field) parseVectorOption(r *args.Reader) {
	switch option, graph := r.Option(), f.Algorithm == HNSW; {
	case option == "TYPE":
		f.Space.Type = vector.Type(r.Peek())
		if f.Space.Type.Bytes() == 0 {
			r.Bad("Unknown argument")
		}
		r.Next()
	case option == "DISTANCE_METRIC":
		f.Space.Metric = vector.Metric(r.Peek())
		if !f.Space.Metric.IsKnown() {
			r.Bad("Unknown argument")
		}
		r.Next()
	case option == "DIM":
		dimensions := r.Int(1, math.MaxInt64)
		f.checkLimit(r, float64(dimensions), vector.DimensionsMax)
		f.Space.Dimensions = int(min(dimensions, vector.DimensionsMax))
	case option == "INITIAL_CAP", option == "BLOCK_SIZE":
		r.Int(0, math.MaxInt64)
	case graph && option == "M":
		f.Tuning.M = r.Int(1, math.MaxInt64)
	case graph && option == "EF_CONSTRUCTION":
		f.Tuning.Construction = r.Int(1, math.MaxInt64)
	case graph && option == "EF_RUNTIME":
		f.Tuning.Runtime = r.Int(1, math.MaxInt64)
	case graph && option == "EPSILON":
		f.Tuning.Epsilon = r.Float()
	default:
		r.Fail(args.Errorf("Bad arguments for algorithm %s: %s", f.Algorithm, option))
	}
}
