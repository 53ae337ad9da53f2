package index

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
)

// Every write reads the catalog of its database, so the catalog has to stay small enough for the cache.
const (
	IndexesMax      = 1000
	catalogBytesMax = 1 << 20
	catalogID       = 0
)

// Database is one logical database, as its indexes see it.
type Database interface {
	datatype.Store
	// Document returns the row of a key that has not expired, or nil. It changes nothing, and does not count as a use
	// of the key.
	Document(key []byte) *datatype.Row
	// DeleteDocument deletes a key as DEL does.
	DeleteDocument(key []byte)
	// Scan calls fn with keys, even expired or dropped ones, from a cursor on, until fn returns false. It returns the
	// next cursor, or 0 at the end.
	Scan(cursor uint64, fn func(key []byte, row *datatype.Row) bool) (next uint64)
	// PrepareScan lets each node get ready for a Scan in the background. It changes no result.
	PrepareScan()
	// ScheduleSteps makes the cluster call Step until no work is left.
	ScheduleSteps()
	// Approximates reports whether the settings allow approximate searches for vectors.
	Approximates() bool
	// Keys returns the approximate number of keys in the database.
	Keys() int64
	// IndexRow returns the value of a system row, or nil.
	IndexRow(id uint64) []byte
	// SetIndexRow stores a system row. A nil value deletes the row with its pages.
	SetIndexRow(id uint64, value []byte)
	// CatalogCache returns the same Cache each time.
	CatalogCache() *Cache
	// SetTimeout makes a call outside the log end with an error after so many milliseconds, unless it has a timeout
	// already. 0 means never.
	SetTimeout(millis int64)
	// Nanos reads a clock for the times in replies. It stands still in scripts and in the log.
	Nanos() int64
}

// Definition is an index's catalog entry. It is immutable.
type Definition struct {
	*schema.Schema
	Name    string
	Aliases []string

	id        uint64
	arguments []string // of FT.CREATE after the name, and of each FT.ALTER
	// dropped marks an index that clients no longer see. It remains until its documents are deleted.
	dropped bool
}

// Arguments returns the arguments of an FT.CREATE for the index after its name. They must not be changed.
func (d *Definition) Arguments() []string { return d.arguments }

// catalog holds the definitions of a database. It is immutable. Its row is a form and then, for each index:
//
//	id | flags | name | number of aliases | aliases | number of arguments | arguments
//
// Numbers are varints, and a string follows its length. The lowest bit of the flags marks a dropped index, and the
// others count the versions from gate.Documents to Schema.Version.
type catalog struct {
	stored   []byte
	all      []*Definition
	byName   map[string]*Definition // also by alias
	byPrefix map[string][]*Definition
	lengths  []int // of the prefixes, ascending
	dropping bool  // an index is dropped
}

// Cache keeps the last catalog that was decoded. It is safe for concurrent use, and has no influence on results or
// costs.
type Cache struct{ last atomic.Pointer[catalog] }

var noCatalog = &catalog{}

func catalogOf(db Database) *catalog {
	stored := db.IndexRow(catalogID)
	if stored == nil {
		return noCatalog
	}
	cache := &db.CatalogCache().last
	last := cache.Load()
	if last == nil {
		last = noCatalog
	}
	if bytes.Equal(last.stored, stored) { // usually the same memory, which takes no time
		return last
	}
	c, err := decodeCatalog(stored, last)
	if err != nil {
		db.Fail(err)
		return noCatalog
	}
	cache.Store(c)
	return c
}

// Stored returns the definitions of all indexes, including the dropped ones whose documents are not deleted yet.
func Stored(db Database) []*Definition { return slices.Clone(catalogOf(db).all) }

// decodeCatalog decodes a row. It parses only the schemas that an earlier catalog lacks.
func decodeCatalog(stored []byte, earlier *catalog) (_ *catalog, err error) {
	c := &catalog{stored: stored, byName: map[string]*Definition{}, byPrefix: map[string][]*Definition{}}
	for r := decoder(stored[1:]); len(r) > 0; {
		id := r.number()
		flags := r.number()
		version := gate.Documents + uint32(flags>>1)
		d := &Definition{
			id:        id,
			dropped:   flags&1 != 0,
			Name:      string(r.bytes()),
			Aliases:   r.strings(),
			arguments: r.strings(),
		}
		old := earlier.byName[d.Name]
		if old != nil && old.Version == version && slices.Equal(old.arguments, d.arguments) {
			d.Schema = old.Schema
		} else if d.Schema, err = schema.Parse(d.arguments, version); err != nil {
			return nil, err
		}
		c.add(d)
	}
	slices.Sort(c.lengths)
	c.lengths = slices.Compact(c.lengths)
	return c, nil
}

func (c *catalog) add(d *Definition) {
	c.all = append(c.all, d)
	c.dropping = c.dropping || d.dropped
	if !d.dropped {
		for _, name := range append([]string{d.Name}, d.Aliases...) {
			c.byName[name] = d
		}
	}
	for _, prefix := range d.Prefixes {
		c.byPrefix[prefix], c.lengths = append(c.byPrefix[prefix], d), append(c.lengths, len(prefix))
	}
}

// covering appends the indexes with a prefix that matches key.
func (c *catalog) covering(dst []*Definition, key []byte) []*Definition {
	for _, n := range c.lengths {
		if n > len(key) {
			break
		}
		for _, d := range c.byPrefix[string(key[:n])] {
			if !slices.Contains(dst, d) {
				dst = append(dst, d)
			}
		}
	}
	return dst
}

// define adds or replaces the definition for id, or removes it if d is nil, and stores the catalog. It fails if the
// catalog would exceed its limits.
func define(db Database, id uint64, d *Definition) error {
	c := catalogOf(db)
	all := slices.Clone(c.all)
	switch i := slices.IndexFunc(all, func(d *Definition) bool { return d.id == id }); {
	case d == nil:
		all = slices.Delete(all, i, i+1)
	case i < 0:
		all = append(all, d)
	default:
		all[i] = d
	}
	stored := []byte{datatype.FormPacked}
	for _, d := range all {
		flags := uint64(d.Version-gate.Documents)<<1 | bitIf(d.dropped, 1)
		stored = appendBytes(binary.AppendUvarint(binary.AppendUvarint(stored, d.id), flags), d.Name)
		stored = appendStrings(appendStrings(stored, d.Aliases), d.arguments)
	}
	if len(all) > IndexesMax || len(stored) > catalogBytesMax {
		return args.Errorf("ERR a database may have up to %d indexes, whose definitions may have %d bytes",
			IndexesMax, catalogBytesMax)
	}
	db.AddCost(int64(len(stored)) / 4) // the next call decodes the catalog
	if len(all) == 0 {
		stored = nil
	}
	db.SetIndexRow(catalogID, stored)
	return nil
}

// Find returns the index with a name or an alias, or nil.
func Find(db Database, name string) *Definition { return catalogOf(db).byName[name] }

// All returns the indexes of a database, in the order of their creation.
func All(db Database) []*Definition {
	return slices.DeleteFunc(slices.Clone(catalogOf(db).all), func(d *Definition) bool { return d.dropped })
}

// Define parses the arguments of FT.CREATE that follow the name, as they are meant at a cluster version.
func Define(name string, arguments []string, version uint32) (d *Definition, err error) {
	d = &Definition{Name: name, arguments: arguments}
	d.Schema, err = schema.Parse(arguments, version)
	return d, err
}

// Create stores a new index, and indexes the first of the existing keys.
func Create(db Database, d *Definition) error {
	c := catalogOf(db)
	if c.byName[d.Name] != nil {
		return args.Existsf("Index already exists")
	}
	d.id = catalogID + 1
	if len(c.all) > 0 {
		d.id = c.all[len(c.all)-1].id + 1
	}
	if err := define(db, d.id, d); err != nil {
		return err
	}
	Open(db, d).begin(!d.SkipScan)
	return nil
}

// Alter adds fields to an index. If scan is set, the existing documents get them, too.
func Alter(db Database, old *Definition, fields []string, scan bool) error {
	added, err := schema.Parse(slices.Concat([]string{"ON", old.KeyType(), "SCHEMA"}, fields), old.Version)
	if err != nil {
		return err
	}
	d, err := Define(old.Name, slices.Concat(old.arguments, fields), old.Version)
	if err != nil {
		return err
	}
	if first := added.Fields[0]; d.Field(first.Name) == nil || d.Field(first.Name).Number != len(old.Fields) {
		return args.Errorf("ERR the field `%s` would be taken for an option of the field before it", first.Identifier)
	}
	d.id = old.id
	d.Aliases = old.Aliases
	if err := define(db, d.id, d); err != nil {
		return err
	}
	Open(db, d).begin(scan)
	return nil
}

// Drop removes an index. With documents set, it also deletes the first of its documents, and later steps delete the
// others.
func Drop(db Database, old *Definition, documents bool) {
	if !documents {
		remove(db, old)
		return
	}
	d := *old
	d.dropped = true
	db.Fail(define(db, d.id, &d))
	if deleteDocuments(db, &d, firstPortion(db)) {
		db.ScheduleSteps()
	}
}

func remove(db Database, d *Definition) {
	db.SetIndexRow(d.id, nil)
	db.Fail(define(db, d.id, nil))
}

// AddAlias gives an index another name, which must be free.
func AddAlias(db Database, old *Definition, alias string) error {
	if taken := Find(db, alias); taken != nil && taken.Name == alias {
		return args.Error("Alias conflicts with an existing index name")
	} else if taken != nil {
		return args.Existsf("Alias already exists")
	}
	d := *old
	d.Aliases = append(slices.Clip(d.Aliases), alias)
	return define(db, d.id, &d)
}

// DeleteAlias removes an alias of an index.
func DeleteAlias(db Database, old *Definition, alias string) {
	d := *old
	d.Aliases = slices.DeleteFunc(slices.Clone(d.Aliases), func(a string) bool { return a == alias })
	db.Fail(define(db, d.id, &d))
}
