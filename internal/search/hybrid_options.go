package search

import (
	"math"
	"strconv"
	"strings"

	"redoubt/internal/search/args"
)

const errHybridDialect = args.Error("DIALECT is not supported in FT.HYBRID or any of its subqueries. " +
	"Please check the documentation on search-default-dialect configuration.")

// parseSearchStart takes what precedes the text of the first query.
func parseSearchStart(r *args.Reader) {
	switch count, _ := strconv.ParseUint(r.Peek(), 10, 32); {
	case r.Take("SEARCH"):
	case count == 0:
		r.Fail(args.Error("Invalid subqueries count: expected an unsigned integer"))
	case !r.Take("2"):
		r.Fail(args.Error("FT.HYBRID currently supports only two subqueries"))
	case !r.Take("SEARCH"):
		r.Fail(args.Error("SEARCH keyword is required"))
	}
	if r.Len() == 0 {
		r.Fail(args.Error("No query string provided for SEARCH"))
	}
}

func (c *hybridCall) parseSearch(r *args.Reader) {
	for r.Len() > 0 && r.Peek() != "VSIM" {
		switch r.Peek() {
		case "SCORER":
			c.request.parseOption(r.Option(), r)
		case "YIELD_SCORE_AS":
			c.parseYield(r, byText)
		case "DIALECT":
			r.Fail(errHybridDialect)
		default:
			r.Fail(args.Errorf("Unknown argument `%s` in SEARCH", r.Next()))
		}
	}
}

// parseYield parses YIELD_SCORE_AS, if it is next.
func (c *hybridCall) parseYield(r *args.Reader, of scoreKind) {
	if r.Take("YIELD_SCORE_AS") {
		switch {
		case c.yields[of] != "" && of == combined:
			r.Fail(args.Error("YIELD_SCORE_AS specified more than once"))
		case c.yields[of] != "":
			r.Fail(args.Error("Duplicate YIELD_SCORE_AS argument"))
		case r.Len() == 0:
			r.Fail(args.Error("Missing argument value for YIELD_SCORE_AS"))
		}
		c.yields[of] = r.Next()
	}
}

func (c *hybridCall) parseVector(r *args.Reader) {
	if !r.Take("VSIM") {
		r.Fail(args.Error("VSIM argument is required"))
	}
	c.vectorField = takeMarked(r, "@", "Missing @ prefix for vector field name")
	c.vectorParam = takeMarked(r, "$", "Invalid vector argument, expected a parameter name starting with $")
	if r.Take("KNN") {
		c.parseMethod(r, "KNN", "K")
	} else if r.Take("RANGE") {
		c.nearest.K, c.nearest.Exact = math.MaxInt64, true
		c.parseMethod(r, "RANGE", "RADIUS")
	}
	if r.Take("FILTER") {
		c.parseFilter(r)
	}
	for r.Peek() == "YIELD_SCORE_AS" {
		c.parseYield(r, byVector)
	}
}

func takeMarked(r *args.Reader, mark string, unmarked args.Error) string {
	name, ok := strings.CutPrefix(r.Next(), mark)
	if !ok {
		r.Fail(unmarked)
	}
	return name
}

// parseMethod parses the counted options of KNN or RANGE.
func (c *hybridCall) parseMethod(r *args.Reader, method, required string) {
	if count, err := strconv.ParseUint(r.Peek(), 10, 32); err != nil {
		r.Fail(args.Error("Invalid argument count: expected an unsigned integer"))
	} else if count == 0 || count%2 != 0 {
		r.Fail(args.Errorf("Invalid argument count: %d (must be a positive even number for key/value pairs)", count))
	} else if count >= uint64(r.Len()) {
		r.Fail(args.Errorf("Expected arguments %d, but %d were provided", count, r.Len()-1))
	}
	seen := map[string]bool{}
	r.Sublist(func(list *args.Reader) {
		name := list.Option()
		if seen[name] {
			list.Fail(args.Errorf("Duplicate %s argument", name))
		}
		seen[name] = true
		list.Fail(c.setMethodOption(method, name, list.Next()))
	})
	if !seen[required] {
		r.Fail(args.Errorf("Missing required argument %s", required))
	}
}

func (c *hybridCall) setMethodOption(method, name, value string) error {
	integer, err := strconv.ParseInt(value, 10, 64)
	number, valid := args.ParseFloat(value)
	switch method + " " + name {
	case "KNN K":
		c.nearest.K, valid = integer, err == nil && integer > 0
	case "KNN EF_RUNTIME":
		c.nearest.Effort, valid = integer, err == nil && integer > 0
	case "KNN SHARD_K_RATIO": // an index is never divided
		valid = valid && number > 0 && number <= 1
	case "RANGE RADIUS":
		c.radius, valid = number, valid && number >= 0
	case "RANGE EPSILON": // a range is exact
		valid = valid && number > 0
	default:
		return args.Errorf("Unknown argument `%s` in %s", name, method)
	}
	if !valid {
		return args.Errorf("Invalid %s value", name)
	}
	return nil
}

// parseFilter parses a query, or a counted list of a query and its options.
func (c *hybridCall) parseFilter(r *args.Reader) {
	switch count, err := strconv.ParseUint(r.Peek(), 10, 64); {
	case r.Len() == 0:
		r.Fail(args.Error("Missing argument count for FILTER"))
	case err != nil:
		c.filter = r.Next()
	case count >= uint64(r.Len()):
		r.Fail(args.Errorf("Not enough arguments in FILTER, specified %d but provided only %d", count, r.Len()-1))
	default:
		list := args.NewReader(r.List()).Of("FILTER")
		c.filter = list.Next()
		r.Fail(c.parsePolicy(list))
	}
}

func (c *hybridCall) parsePolicy(list *args.Reader) error {
	const bad = "Error parsing vector similarity parameters: "
	if isRange := c.nearest.Exact; isRange && list.Len() > 0 {
		return args.Error(bad + "hybrid query attributes were sent for a non-hybrid query")
	}
	batches := false
	for list.Len() > 0 {
		switch {
		case list.Take("BATCH_SIZE"):
			batches = list.Int(1, math.MaxInt64) > 0
		case !list.Take("POLICY"):
			list.Fail(args.Errorf("%s: Unknown argument", list.Next()))
		case list.Take("ADHOC"):
			c.nearest.Exact = true
		case !list.Take("BATCHES"):
			list.Fail(args.Error("POLICY: Invalid value for argument"))
		}
	}
	if batches && c.nearest.Exact {
		list.Fail(args.Error(bad + "'batch size' is irrelevant for the selected policy"))
	}
	return list.Err()
}

func (c *hybridCall) parseCombine(r *args.Reader) {
	c.linear = r.Take("LINEAR")
	if !c.linear && !r.Take("RRF") {
		r.Fail(args.Error("COMBINE: Invalid value for argument"))
	}
	var hasAlpha, hasBeta bool
	r.Sublist(func(list *args.Reader) {
		switch {
		case list.Take("WINDOW"):
			c.candidates = list.Int(1, math.MaxInt32)
		case !c.linear && list.Take("CONSTANT"):
			c.constant = list.Float()
		case c.linear && list.Take("ALPHA"):
			c.weights[byText], hasAlpha = list.Float(), true
		case c.linear && list.Take("BETA"):
			c.weights[byVector], hasBeta = list.Float(), true
		case list.Peek() == "YIELD_SCORE_AS":
			c.parseYield(list, combined)
		default:
			list.Fail(args.Errorf("%s: Unknown argument", list.Next()))
		}
	})
	if hasAlpha && !hasBeta {
		r.Fail(args.Error("Missing value for BETA"))
	} else if hasBeta && !hasAlpha {
		r.Fail(args.Error("Missing value for ALPHA"))
	}
	c.parseYield(r, combined)
}

// parseSteps parses what follows the queries.
func (c *hybridCall) parseSteps(r *args.Reader) {
	var sorted, unsorted, limited bool
	for r.Len() > 0 {
		r.Fail(checkMarks(*r))
		switch option := r.Peek(); option {
		case "COMBINE":
			r.Next()
			c.parseCombine(r)
		case "NOSORT":
			unsorted = r.Take(option)
		case "SORTBY", "LIMIT", "GROUPBY":
			sorted, limited = sorted || option == "SORTBY", option != "GROUPBY"
			c.parseOption(r)
		case "FILTER":
			c.parseOption(r)
			c.steps = append(c.steps, exhaustLastStage)
		case "LOAD", "APPLY", "PARAMS", "TIMEOUT", "FORMAT":
			c.parseOption(r)
		case "DIALECT":
			r.Fail(errHybridDialect)
		case "WITHCURSOR", "EXPLAINSCORE":
			r.Fail(args.Unsupported(option + " of FT.HYBRID"))
		default:
			r.Fail(args.Errorf("%s: Unknown argument", r.Next()))
		}
		c.limitSteps(r)
	}
	if c.format != stringFormat {
		r.Fail(args.Unsupported("FORMAT EXPAND of FT.HYBRID"))
	}
	if sorted && unsorted {
		r.Fail(args.Error("NOSORT is not allowed with SORTBY"))
	}
	if !limited && !unsorted {
		c.addWindow(defaultCount)
	}
}

// checkMarks rejects a property without @ or $ in the next step, although FT.AGGREGATE may take it. It reads ahead in a
// copy of the reader.
func checkMarks(r args.Reader) (err error) {
	check := func(name, place string) {
		if err == nil && strings.IndexAny(name, "@$") != 0 {
			err = args.Errorf("Missing prefix: name requires '@' prefix, JSON path require '$' prefix, got: %s in %s",
				name, place)
		}
	}
	step := r.Option()
	list := args.NewReader(r.List())
	for (step == "LOAD" || step == "SORTBY") && list.Len() > 0 {
		check(list.Next(), step)
		if list.Take("AS") || list.Peek() == "ASC" || list.Peek() == "DESC" {
			list.Next()
		}
	}
	for step == "GROUPBY" && r.Take("REDUCE") {
		switch reducer, operands := r.Option(), r.List(); {
		case reducer == "COLLECT": // its operands begin with an option
			return args.Unsupported("REDUCE COLLECT")
		case len(operands) > 0:
			check(operands[0], reducer)
		}
		if r.Take("AS") {
			r.Next()
		}
	}
	return err
}
