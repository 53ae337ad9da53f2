package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"redoubt/test/nodetest"
)

// A file of embeddings has a little-endian float32 "low" for each dimension, as many "step", and then a byte for each
// element of each vector. Element i is low[i] + step[i] * byte. The first vectors are the queries.
const (
	embeddingDimensions = 384
	embeddingQueries    = 500
	recallWanted        = 0.95
)

// A corpus has vectors, and the keys of the ten nearest ones for each query.
type corpus struct {
	queries, vectors []string
	nearest          [][]any
}

func (b *bench) readCorpus() (corpus, error) {
	var all []string
	if b.embeddings == "" {
		for range embeddingQueries + b.count(20_000, 200) {
			all = append(all, blobOf(embeddingDimensions, func(int) float64 { return rand.NormFloat64() }))
		}
		return corpus{queries: all[:b.count(100, 10)], vectors: all[embeddingQueries:]}, nil
	}
	const head = 8 * embeddingDimensions
	file, err := os.ReadFile(b.embeddings)
	if err != nil {
		return corpus{}, err
	}
	if len(file)%embeddingDimensions != 0 || len(file) < head+2*embeddingQueries*embeddingDimensions {
		return corpus{}, fmt.Errorf("%s is not a file of embeddings", b.embeddings)
	}
	number := func(i int) float64 { return float64(math.Float32frombits(binary.LittleEndian.Uint32(file[4*i:]))) }
	for bytes := range slices.Chunk(file[head:], embeddingDimensions) {
		all = append(all, blobOf(embeddingDimensions, func(i int) float64 {
			return number(i) + number(embeddingDimensions+i)*float64(bytes[i])
		}))
	}
	return corpus{queries: all[:embeddingQueries], vectors: all[embeddingQueries:]}, nil
}

// embeddings measures approximate searches beside exact ones, and beside the vector sets of Redis.
func embeddings(b *bench, t *table) error {
	all, err := b.readCorpus()
	if err != nil {
		return err
	}
	source := "random vectors"
	if b.embeddings != "" {
		source = "the vectors of " + filepath.Base(b.embeddings)
	}
	t.title = "Embeddings"
	t.note = fmt.Sprintf("The ten nearest among %s, with the least effort that has a recall of %v. One node; "+
		"CPU time. Writes include their compactions.", source, recallWanted)
	t.head = []string{"", "vectors", "effort", "recall", "search, ms", "write, ms"}
	tenth := corpus{queries: all.queries}
	for ten := range slices.Chunk(all.vectors, 10) {
		tenth.vectors = append(tenth.vectors, ten[0])
	}
	return errors.Join(
		b.embeddingsOfNode(t, &all, "FLAT", false),
		b.embeddingsOfNode(t, &all, "HNSW", false),
		b.embeddingsOfNode(t, &all, "FLAT", true),
		b.embeddingsOfNode(t, &all, "HNSW", true),
		b.embeddingsOfNode(t, &tenth, "FLAT", false),
		b.embeddingsOfNode(t, &tenth, "HNSW", false),
		b.embeddingsOfRedis(t, &all),
	)
}

// A vectorStore is a server with the calls that fill and search it.
type vectorStore struct {
	name, addr string
	server     *process
	settle     func() error
	write      func(key, vector string) []string
	search     func(effort int, vector string) []string
	efforts    []int
}

// embeddingsOfNode adds a row for an index. With replace set, half of the keys first get other vectors.
func (b *bench) embeddingsOfNode(t *table, data *corpus, algorithm string, replace bool) error {
	c, err := b.startCluster(1)
	if err != nil {
		return err
	}
	defer c.close()
	nd := c.nodes[0]
	const create = "FT.CREATE i SCHEMA v VECTOR %s 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC COSINE"
	if _, err := nd.do(fmt.Sprintf(create, algorithm, embeddingDimensions)); err != nil {
		return err
	}
	s := vectorStore{
		name:    algorithm,
		addr:    nd.addr,
		server:  nd.process,
		settle:  c.settle,
		write:   func(key, vector string) []string { return []string{"HSET", key, "v", vector} },
		search:  func(_ int, vector string) []string { return knnCall("", vector) },
		efforts: []int{0},
	}
	if algorithm == "HNSW" {
		s.search = func(effort int, vector string) []string {
			return knnCall(fmt.Sprint(" EF_RUNTIME ", effort), vector)
		}
		s.efforts = []int{6, 7, 8, 9, 10, 12, 15, 20, 50}
	}
	count := len(data.vectors)
	if !replace {
		return b.measureStore(t, s, data, count)
	}
	s.name += ", half replaced"
	err = b.prepare(s.addr, count, func(i int) []string {
		vector := data.vectors[i]
		if i < count/2 { // a rotation keeps the structure, in another part of the space
			vector = vector[4:] + vector[:4]
		}
		return s.write(strconv.Itoa(i), vector)
	})
	if err := errors.Join(err, s.settle()); err != nil {
		return err
	}
	return b.measureStore(t, s, data, count/2)
}

func (b *bench) embeddingsOfRedis(t *table, data *corpus) error {
	r, err := b.startRedis(b.servers[0])
	if err != nil {
		return err
	}
	defer r.close()
	if !b.hasVectorSets(r) {
		return nil
	}
	return b.measureStore(t, vectorStore{
		name:   "Redis, VSIM",
		addr:   r.addr,
		server: r.process,
		settle: r.settle,
		write:  func(key, vector string) []string { return []string{"VADD", "i", "FP32", vector, key} },
		search: func(effort int, vector string) []string { // the time of a thread that has ended would not be counted
			return []string{"VSIM", "i", "FP32", vector, "COUNT", "10", "EF", strconv.Itoa(effort), "NOTHREAD"}
		},
		efforts: []int{10, 15, 20, 30, 40, 50, 70, 100, 200, 500},
	}, data, len(data.vectors))
}

// measureStore writes the first vectors of a corpus, searches, and adds a row.
func (b *bench) measureStore(t *table, s vectorStore, data *corpus, writes int) error {
	write, err := millisOf(s.server, writes, func() error {
		call := func(i int) []string { return s.write(strconv.Itoa(i), data.vectors[i]) }
		return errors.Join(b.prepare(s.addr, writes, call), s.settle())
	})
	var effort int
	var recall float64
	search := func() (err error) {
		recall, err = data.recall(s, effort)
		return err
	}
	for i := 0; err == nil && i < len(s.efforts) && recall < recallWanted; i++ {
		effort = s.efforts[i]
		err = search()
	}
	costs := make([]float64, b.rounds)
	for i := 0; err == nil && i < len(costs); i++ {
		costs[i], err = millisOf(s.server, len(data.queries), search)
	}
	if err == nil {
		t.row(s.name, whole(len(data.vectors)), whole(effort), fixed(recall, 3),
			fixed(median(costs), 2), fixed(write, 3))
	}
	return err
}

// millisOf returns the CPU time of a server for each of the calls of some work.
func millisOf(server *process, calls int, work func() error) (float64, error) {
	before, err := server.cpuTime()
	if err := errors.Join(err, work()); err != nil {
		return 0, err
	}
	after, err := server.cpuTime()
	return (after - before).Seconds() * 1000 / float64(calls), err
}

// recall sends all queries. The first store that is asked has to be exact: its answers count as the right ones.
func (c *corpus) recall(s vectorStore, effort int) (float64, error) {
	conn, err := nodetest.Dial(s.addr)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	found := 0
	for i, query := range c.queries {
		reply, err := conn.Do(s.search(effort, query)...)
		if err != nil {
			return 0, err
		}
		keys, _ := reply.([]any)
		keys = keys[max(len(keys)-10, 0):] // without the count of FT.SEARCH
		if i == len(c.nearest) {
			c.nearest = append(c.nearest, keys)
		}
		for _, key := range keys {
			if slices.Contains(c.nearest[i], key) {
				found++
			}
		}
	}
	return float64(found) / float64(10*len(c.queries)), nil
}
