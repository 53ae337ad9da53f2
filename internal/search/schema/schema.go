// Package schema parses search index definitions.
//
// A definition is persisted as its FT.CREATE arguments and parsed again when loaded, so any input that Parse has ever
// accepted must keep its meaning.
package schema

import (
	"iter"
	"slices"
	"strings"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/search/args"
	"redoubt/internal/search/text"
)

// The limits of a definition.
const (
	FieldsMax = 1024
	BytesMax  = 256 << 10 // of all arguments together
)

// Schema is the definition of an index. It is immutable.
type Schema struct {
	// Version is the cluster version at which the index was created. It fixes the meaning of the definition.
	Version uint32

	JSON       bool     // the documents are JSON values instead of hashes
	Prefixes   []string // of the keys of the documents; there is at least one, which may be empty
	Filter     *Filter  // or nil
	IndexAll   bool     // only FT.INFO reports it, since every index has a list of its documents
	Language   string
	Stemmer    text.Stemmer
	Score      float64  // of a document without a ScoreField
	ScoreField *Place   // or nil
	StopWords  []string // nil: the default words
	Options    []string // flags that FT.INFO reports, and that only save memory in Redis
	SkipScan   bool     // keys that exist before the index are not indexed until they change
	Fields     []*Field

	byName    map[string]*Field
	stopWords map[string]bool
}

// Place locates a value in a document.
type Place struct {
	Identifier string         // a field of a hash, or a path
	Path       *jsonpath.Path // nil for a hash
}

// PlaceOf parses the name of a hash field, or a path in a JSON document.
func (s *Schema) PlaceOf(identifier string) (p Place, err error) {
	p.Identifier = identifier
	if !s.JSON {
		return p, nil
	}
	// To the JSON commands, $name is a member that begins with a dollar sign.
	name, rooted := strings.CutPrefix(identifier, "$")
	if rooted && s.Version >= gate.SearchLanguage && jsonpath.IsLegacy([]byte(identifier)) {
		identifier = "$." + name
	}
	p.Path, err = jsonpath.Parse([]byte(identifier))
	return p, err
}

// KeyType returns the type of the documents, as FT.CREATE names it.
func (s *Schema) KeyType() string {
	if s.JSON {
		return "JSON"
	}
	return "HASH"
}

// Field returns the field that queries know by a name, or nil.
func (s *Schema) Field(name string) *Field { return s.byName[name] }

// IsStopWord reports whether the index leaves a term out.
func (s *Schema) IsStopWord(term string) bool { return s.stopWords[term] }

// Lower returns a word or a tag in lower case, as the index stores it.
func (s *Schema) Lower(word string) string { return text.Lower(s.expand(word)) }

// Terms returns the words of a text as the index stores them.
func (s *Schema) Terms(source string) iter.Seq[string] { return text.Terms(s.expand(source)) }

// expand replaces the only letter whose lower case has two characters.
func (s *Schema) expand(source string) string {
	if s.Version < gate.SearchLanguage {
		return source
	}
	return strings.ReplaceAll(source, "İ", "i\u0307")
}

// Parse parses the arguments of FT.CREATE that follow the name of the index.
func Parse(arguments []string, version uint32) (*Schema, error) {
	size := 0
	for _, a := range arguments {
		size += len(a) + 1
	}
	if size > BytesMax {
		return nil, args.Errorf("ERR the definition of an index may have up to %d bytes", BytesMax)
	}
	s := &Schema{
		Version:   version,
		Language:  text.DefaultLanguage,
		Score:     1,
		byName:    map[string]*Field{},
		stopWords: map[string]bool{},
	}
	r := args.NewReader(arguments)
	for r.Len() > 0 && r.Peek() != "SCHEMA" {
		s.parseOption(r)
	}
	if !r.Take("SCHEMA") {
		r.Fail(args.Error("No schema found"))
	} else if r.Len() == 0 {
		r.Fail(args.Error("Fields arguments are missing"))
	}
	for r.Len() > 0 {
		s.parseField(r)
	}
	r.Fail(s.complete())
	return s, r.Err()
}

// WithoutSkipScan returns the arguments that s was parsed from, without the option SKIPINITIALSCAN. A field, a prefix
// or a stop word may have that name too.
func (s *Schema) WithoutSkipScan(arguments []string) (kept []string) {
	scratch, r := Schema{Version: s.Version}, args.NewReader(arguments)
	for r.Len() > 0 && r.Peek() != "SCHEMA" {
		skips := r.Peek() == "SKIPINITIALSCAN"
		scratch.parseOption(r)
		n := len(arguments) - r.Len()
		if !skips {
			kept = append(kept, arguments[:n]...)
		}
		arguments = arguments[n:]
	}
	return append(kept, arguments...)
}

func (s *Schema) parseOption(r *args.Reader) {
	switch option := r.Option(); option {
	case "ON":
		s.JSON = r.Take("JSON")
		if !s.JSON && !r.Take("HASH") {
			r.Fail(args.Errorf("Invalid rule type: %s", r.Next()))
		}
	case "PREFIX":
		s.Prefixes = r.List()
	case "LANGUAGE":
		s.Language = text.Lower(r.Next())
	case "SCORE":
		s.Score = r.Float()
		if s.Score < 0 || s.Score > 1 {
			r.Fail(args.Error("Invalid score"))
		}
	case "SCORE_FIELD":
		s.ScoreField = &Place{Identifier: r.Next()}
	case "STOPWORDS":
		s.StopWords = []string{}
		for _, word := range r.List() {
			s.StopWords = append(s.StopWords, s.Lower(word))
		}
	case "SKIPINITIALSCAN":
		s.SkipScan = true
	case "MAXTEXTFIELDS", "NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS":
		if !slices.Contains(s.Options, option) {
			s.Options = append(s.Options, option)
		}
	default:
		s.parseLaterOption(option, r)
	}
}

// parseLaterOption parses the options that need gate.SearchLanguage, and rejects all others.
func (s *Schema) parseLaterOption(option string, r *args.Reader) {
	switch known := s.Version >= gate.SearchLanguage; {
	case known && option == "FILTER":
		s.Filter = &Filter{Text: r.Next()}
	case known && option == "INDEXALL":
		value := text.UpperASCII(r.Next())
		s.IndexAll = value == "ENABLE"
		if !s.IndexAll && value != "DISABLE" {
			r.Fail(args.Error("Invalid argument for `INDEXALL`, use ENABLE/DISABLE"))
		}
	case known && (option == "ASYNC" || option == "NOSCOREIDX"): // they change no result in Redis either
	case slices.Contains([]string{"FILTER", "TEMPORARY", "LANGUAGE_FIELD", "PAYLOAD_FIELD", "INDEXALL"}, option):
		r.Fail(args.Unsupported(option))
	default:
		r.Fail(args.Errorf("Unknown argument `%s`", option))
	}
}

// complete fills in what depends on several options.
func (s *Schema) complete() (err error) {
	if len(s.Prefixes) == 0 {
		s.Prefixes = []string{""}
	}
	if s.Version >= gate.SearchLanguage {
		slices.Sort(s.StopWords) // as FT.INFO lists them
	}
	words := s.StopWords
	if words == nil {
		words = text.DefaultStopWords
	}
	for _, word := range words {
		s.stopWords[word] = true
	}
	s.Stemmer = text.StemmerOf(s.Language)
	if s.Stemmer == nil {
		return args.Unsupported("LANGUAGE " + s.Language)
	}
	if s.ScoreField != nil {
		*s.ScoreField, err = s.PlaceOf(s.ScoreField.Identifier)
	}
	if err == nil && s.Filter != nil {
		err = s.Filter.parse(s)
	}
	return err
}
