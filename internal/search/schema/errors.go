package schema

import (
	"math"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/search/args"
)

// TypeError returns the indexing error for a JSON value of the wrong type in f.
func (f *Field) TypeError(t jsonpath.Type) error {
	const prefix = "Invalid JSON type: "
	switch {
	case f.schema.Version < gate.SearchLanguage:
	case t == jsonpath.String:
		return args.Error(prefix + "String type can represent only TEXT, TAG, GEO or GEOMETRY field")
	case t.IsNumber():
		return args.Error(prefix + "Numeric type can represent only NUMERIC field")
	case t == jsonpath.Boolean:
		return args.Error(prefix + "Boolean type can be represent only TAG field")
	case t == jsonpath.Object:
		return args.Error(prefix + "Object type can represent only GEOMETRY fields")
	}
	return args.Errorf(prefix+"%s can't represent the %s field %s", t, f.Type, f.Name)
}

// PositionError returns the indexing error for an invalid geo position in f.
func (f *Field) PositionError(value string) error {
	if f.schema.Version < gate.SearchLanguage {
		return args.Errorf("Invalid geo string: '%s'", value)
	}
	longitude, latitude, _ := geo.Parse(value)
	if math.Abs(longitude) > geo.LongitudeMax || math.Abs(latitude) > geo.LatitudeMax {
		return args.Errorf("Invalid geo coordinates: %f, %f", longitude, latitude)
	}
	return args.Error("Invalid geo string")
}
