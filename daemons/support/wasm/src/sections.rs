//! A module in the binary format, taken apart so that sections can be replaced.

use std::{borrow::Cow, collections::BTreeMap};
use wasm_encoder::{Encode, RawSection, Section, SectionId};
use wasmparser::{BinaryReader, FromReader, Parser, SectionLimited};

/// The order of sections in a module. The others are comments, or need a forbidden feature.
const ORDER: [SectionId; 12] = {
    use SectionId::*;
    [Type, Import, Function, Table, Memory, Global, Export, Start, Element, DataCount, Code, Data]
};

const VALID: &str = "the module is valid";

/// The contents of the sections of a valid module.
#[derive(Clone)]
pub(crate) struct Sections<'a>(BTreeMap<u8, Cow<'a, [u8]>>);

impl<'a> Sections<'a> {
    pub(crate) fn of(module: &'a [u8]) -> Self {
        let sections = Parser::new(0).parse_all(module).filter_map(|part| part.expect(VALID).as_section());
        Self(sections.map(|(id, range)| (id, module[range].into())).collect())
    }

    /// The entries of a section.
    pub(crate) fn entries<'s, T: FromReader<'s> + 's>(&'s self, id: SectionId) -> impl Iterator<Item = T> {
        let content = self.0.get(&id.into()).map_or(&[0][..], |content| content);
        SectionLimited::new(BinaryReader::new(content, 0))
            .expect(VALID)
            .into_iter()
            .map(|entry| entry.expect(VALID))
    }

    /// Adds the entries of a section after those that it has.
    pub(crate) fn append(&mut self, added: &impl Section) {
        let encoded = content_of(added);
        let (more, entries) = counted(&encoded);
        let content = self.0.entry(added.id()).or_insert(Cow::Borrowed(&[0]));
        let (count, former) = counted(content);
        let mut joined = Vec::new();
        (count + more).encode(&mut joined);
        joined.extend_from_slice(former);
        joined.extend_from_slice(entries);
        *content = joined.into();
    }

    pub(crate) fn replace(&mut self, section: &impl Section) {
        self.0.insert(section.id(), content_of(section).into());
    }

    pub(crate) fn remove(&mut self, id: SectionId) {
        self.0.remove(&id.into());
    }

    pub(crate) fn into_module(self) -> Vec<u8> {
        let mut module = wasm_encoder::Module::new();
        for id in ORDER.map(u8::from) {
            if let Some(data) = self.0.get(&id) {
                module.section(&RawSection { id, data });
            }
        }
        module.finish()
    }
}

fn content_of(section: &impl Section) -> Vec<u8> {
    let mut encoded = Vec::new();
    section.encode(&mut encoded);
    encoded.drain(..encoded.len() - counted(&encoded).1.len());
    encoded
}

/// The number at the beginning, and the rest.
fn counted(bytes: &[u8]) -> (u32, &[u8]) {
    let mut reader = BinaryReader::new(bytes, 0);
    (reader.read_var_u32().expect(VALID), &bytes[reader.current_position()..])
}
