//! The data with which a module's memory begins, in few segments. An engine takes longer for each segment than for hundreds of
//! bytes, and Go's compiler writes one for each gap between zeros.

use crate::sections::Sections;
use wasm_encoder::{ConstExpr, DataSection, SectionId};
use wasmparser::{Data, DataKind, Operator};

/// The most zeros that are written to join two segments.
const GAP_BYTES_MAX: usize = 256;
/// An image is divided into parts of this size, and those that have only zeros are left out.
const PART_BYTES: usize = 1024;

/// Addresses with their bytes, in ascending order.
#[derive(Default)]
pub(crate) struct Segments(Vec<(u32, Vec<u8>)>);

impl Segments {
    /// Those of a module whose instructions name no segment; `None` if their addresses are computed or do not ascend.
    pub(crate) fn of(module: &Sections<'_>) -> Option<Self> {
        let mut segments = Self::default();
        for Data { kind, data, .. } in module.entries(SectionId::Data) {
            let DataKind::Active { offset_expr, .. } = kind else { continue };
            let mut address = offset_expr.get_operators_reader();
            let (Ok(Operator::I32Const { value }), Ok(Operator::End)) = (address.read(), address.read())
            else {
                return None;
            };
            segments.add(value.cast_unsigned(), data)?;
        }
        Some(segments)
    }

    /// Those that fill a memory with this image.
    pub(crate) fn of_image(image: &[u8]) -> Self {
        let mut segments = Self::default();
        let parts = (0..=u32::MAX).step_by(PART_BYTES).zip(image.chunks(PART_BYTES));
        for (address, part) in parts.filter(|(_, part)| **part != [0; PART_BYTES]) {
            segments.add(address, part).expect("the addresses ascend");
        }
        segments
    }

    fn add(&mut self, address: u32, bytes: &[u8]) -> Option<()> {
        if let Some((start, last)) = self.0.last_mut() {
            let offset = address.checked_sub(*start)? as usize;
            if offset.checked_sub(last.len())? <= GAP_BYTES_MAX {
                last.resize(offset, 0);
                last.extend_from_slice(bytes);
                return Some(());
            }
        }
        self.0.push((address, bytes.to_vec()));
        Some(())
    }

    /// Replaces all segments of a module.
    pub(crate) fn write(self, module: &mut Sections<'_>) {
        let mut section = DataSection::new();
        for (address, bytes) in self.0 {
            section.active(0, &ConstExpr::i32_const(address.cast_signed()), bytes);
        }
        module.replace(&section);
        module.remove(SectionId::DataCount);
    }
}
