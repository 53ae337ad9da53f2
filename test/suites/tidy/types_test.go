package tidy

import (
	"errors"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"strings"
)

// product is the source without tests and examples, with the types of its declarations. Other modules and the standard
// library are not read, which is quick and needs no compiler. Their types appear as invalid.
type product struct {
	info *types.Info

	set      *token.FileSet
	syntax   map[string][]*ast.File    // by import path
	packages map[string]*types.Package // by import path
}

func resolveTypes(set *token.FileSet, files []goFile) *product {
	p := &product{
		info:     &types.Info{Defs: map[*ast.Ident]types.Object{}},
		set:      set,
		syntax:   map[string][]*ast.File{},
		packages: map[string]*types.Package{},
	}
	for _, file := range files {
		if top, _, _ := strings.Cut(file.path, "/"); file.isTest() || top == "test" || top == "examples" {
			continue
		}
		name := path.Join(module, file.dir())
		p.syntax[name] = append(p.syntax[name], file.syntax)
	}
	for name := range p.syntax {
		p.check(name)
	}
	return p
}

// Import implements types.Importer.
func (p *product) Import(name string) (*types.Package, error) {
	if p.syntax[name] == nil {
		return nil, errors.ErrUnsupported
	}
	return p.check(name), nil
}

func (p *product) check(name string) *types.Package {
	if p.packages[name] == nil {
		p.packages[name] = types.NewPackage(name, "")
		// Errors are expected: imports are missing, and the files of all platforms are read together.
		config := &types.Config{
			Importer: p,
			Error:    func(error) {},
		}
		_ = types.NewChecker(config, p.set, p.packages[name], p.info).Files(p.syntax[name])
	}
	return p.packages[name]
}
