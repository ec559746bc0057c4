//! Collects the paths of one file from its syntax tree, as they are written.

use proc_macro2::{Spacing, TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, File, ImplItem, Item, ItemMod, ItemUse, Meta, UseTree};

/// The segments of a path, such as `["core", "id", "Key"]`.
pub(crate) type ItemPath = Vec<String>;

#[derive(Debug)]
pub(crate) struct WrittenPath {
    pub(crate) segments: ItemPath,
    /// The inline modules around the path, outermost first.
    pub(crate) inline_modules: ItemPath,
    /// The name that a `use` declaration gives to the path. `None` in other code.
    pub(crate) binding: Option<String>,
    /// True inside an item marked `#[cfg(test)]`.
    pub(crate) is_test_only: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Paths {
    pub(crate) written: Vec<WrittenPath>,
    /// The names of all modules that the file declares.
    pub(crate) modules: Vec<String>,
    /// The modules that are marked `#[cfg(test)]`. Their submodules may be in other files.
    pub(crate) test_modules: Vec<String>,
    // The place that the visitor has reached.
    inline_modules: ItemPath,
    is_test_only: bool,
}

impl Paths {
    pub(crate) fn of(file: &File) -> Self {
        let mut paths = Self::default();
        paths.visit_file(file);
        paths
    }

    fn add(&mut self, segments: ItemPath, binding: Option<String>) {
        if !segments.is_empty() {
            self.written.push(WrittenPath {
                segments,
                inline_modules: self.inline_modules.clone(),
                binding,
                is_test_only: self.is_test_only,
            });
        }
    }

    fn add_use_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let below = |name: String| [prefix, &[name]].concat();
        match tree {
            UseTree::Path(it) => self.add_use_tree(&below(it.ident.to_string()), &it.tree),
            UseTree::Name(it) => {
                let path = below(it.ident.to_string());
                let name = path.iter().rfind(|segment| *segment != "self").cloned();
                self.add(path, name);
            }
            UseTree::Rename(it) => {
                self.add(below(it.ident.to_string()), Some(it.rename.to_string()));
            }
            UseTree::Glob(_) => self.add(below("*".to_owned()), None),
            UseTree::Group(it) => it
                .items
                .iter()
                .for_each(|tree| self.add_use_tree(prefix, tree)),
        }
    }

    /// Visits an item. Its attributes come first, and may mark the rest of it as test code.
    fn within_item(&mut self, visit: impl FnOnce(&mut Self)) {
        let outer = self.is_test_only;
        visit(self);
        self.is_test_only = outer;
    }
}

fn is_cfg_test(attribute: &Attribute) -> bool {
    matches!(&attribute.meta, Meta::List(it) if it.path.is_ident("cfg") && it.tokens.to_string() == "test")
}

impl Visit<'_> for Paths {
    fn visit_item(&mut self, item: &Item) {
        self.within_item(|this| visit::visit_item(this, item));
    }

    fn visit_impl_item(&mut self, item: &ImplItem) {
        self.within_item(|this| visit::visit_impl_item(this, item));
    }

    fn visit_attribute(&mut self, attribute: &Attribute) {
        self.is_test_only |= is_cfg_test(attribute);
        visit::visit_attribute(self, attribute);
    }

    fn visit_item_mod(&mut self, module: &ItemMod) {
        let name = module.ident.to_string();
        self.modules.push(name.clone());
        if module.attrs.iter().any(is_cfg_test) {
            self.test_modules.push(name.clone());
        }
        self.inline_modules.push(name);
        visit::visit_item_mod(self, module);
        self.inline_modules.pop();
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        self.is_test_only |= item.attrs.iter().any(is_cfg_test);
        self.add_use_tree(&[], &item.tree);
    }

    /// Skips the path in `pub(in path)`, which is no dependency.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        let segments = path.segments.iter().map(|it| it.ident.to_string());
        self.add(segments.collect(), None);
        visit::visit_path(self, path);
    }

    /// The arguments of macros and attributes have no syntax tree, so a path there is any run of
    /// identifiers with `::` between them.
    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        let mut path = ItemPath::new();
        let mut is_continued = false;
        for token in tokens.clone() {
            match token {
                TokenTree::Punct(it) if it.as_char() == ':' => {
                    is_continued |= it.spacing() == Spacing::Joint;
                    continue;
                }
                TokenTree::Ident(it) if is_continued => path.push(it.to_string()),
                TokenTree::Ident(it) => {
                    let ended = std::mem::replace(&mut path, vec![it.to_string()]);
                    self.add(ended, None);
                }
                other => {
                    self.add(std::mem::take(&mut path), None);
                    if let TokenTree::Group(group) = other {
                        self.visit_token_stream(&group.stream());
                    }
                }
            }
            is_continued = false;
        }
        self.add(path, None);
    }
}
