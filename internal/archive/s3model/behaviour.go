// Package s3model is an in-memory, single-bucket S3 server for tests. It can emulate the quirks of real S3-compatible
// services.
package s3model

// Behaviour describes how a service differs from a default Amazon S3 bucket.
type Behaviour struct {
	BasePath           string // the API is below this path
	PrefixIsObject     bool   // a GET of a prefix gives status 200 and no bytes, as in SeaweedFS
	MissingIsDenied    bool   // a GET of a missing object is denied, as for a user who may list only a prefix
	TokenExcludesStart bool   // a listing with both start-after and a continuation token is rejected, as in S3Proxy
	BreaksDownloads    bool   // a download that begins at the first byte ends halfway
	NoOverwrite        bool   // an existing object cannot be replaced, as in protected buckets of GCS and R2
	NoDelete           bool
	Versioned          bool // a plain DELETE adds a marker, which takes up a place in each page of a listing
	NoVersionRights    bool // versions can be neither listed nor deleted
	Locked             bool // versions cannot be deleted, as under Object Lock; markers can
}

// RetainsVersions reports whether deleted objects keep their space.
func (b Behaviour) RetainsVersions() bool { return b.NoVersionRights || b.Locked }

// Behaviours are the services on which the archive has to work. Methods of Server add the conditions that come and go.
var Behaviours = map[string]Behaviour{
	"plain":                    {},
	"below a path":             {BasePath: "/storage/v1/s3"},
	"prefix is an object":      {PrefixIsObject: true},
	"missing is denied":        {MissingIsDenied: true},
	"token excludes start":     {TokenExcludesStart: true},
	"broken downloads":         {BreaksDownloads: true},
	"no delete":                {NoDelete: true},
	"no overwrite":             {NoOverwrite: true, NoDelete: true},
	"versioned":                {Versioned: true},
	"versioned without rights": {Versioned: true, NoVersionRights: true},
	"object lock":              {Versioned: true, Locked: true},
}
