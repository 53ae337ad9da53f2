package objectstore

import (
	"bytes"
	"encoding/xml"
	"io"
	"net/http"
	"strings"
)

// checkedListings turns a reply with status 200 that is no listing into an error reply. The MinIO client takes any XML
// document for an empty listing, including an error of the service and the page of a proxy.
type checkedListings struct{ next http.RoundTripper }

// RoundTrip is part of http.RoundTripper.
func (c checkedListings) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := c.next.RoundTrip(r)
	if err != nil || reply.StatusCode != http.StatusOK || !r.URL.Query().Has("list-type") {
		return reply, err
	}
	page, err := io.ReadAll(reply.Body)
	_ = reply.Body.Close() // the page is complete, or err says why it is not
	if err != nil {
		return nil, err
	}
	// Services differ in the rest of the name.
	if root := rootElement(page); !strings.HasPrefix(root, "ListBucket") && !strings.HasPrefix(root, "ListObjects") {
		reply.StatusCode = http.StatusFailedDependency
		if root != "Error" {
			page = []byte("<Error><Code>NoListing</Code><Message>the reply of the storage is no listing</Message></Error>")
		}
	}
	reply.Body = io.NopCloser(bytes.NewReader(page))
	return reply, nil
}

// rootElement returns the name of the first element of an XML document, or "".
func rootElement(document []byte) string {
	decoder := xml.NewDecoder(bytes.NewReader(document))
	for {
		token, err := decoder.Token()
		if err != nil {
			return ""
		}
		if element, ok := token.(xml.StartElement); ok {
			return element.Name.Local
		}
	}
}
