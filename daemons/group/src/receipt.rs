//! The proof of what a group has answered to a call.

use crate::{
    Call, Directory, Error, Failure, GroupFile, Outcome, Verdict,
    directory::{Listing, Step},
    disk::read_json,
    log::Readable,
    text::{as_base64, as_hex, pretty},
};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_pbft::receipt::{Receipt as Proof, Verifier};
use serde::{Deserialize, Serialize};
use std::{path::Path, sync::Arc};

/// A member's answer to a call, before it is checked. Later versions may add fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The encoded [`Verdict`].
    #[serde(with = "as_base64")]
    pub verdict: Bytes,
    /// The replicas' [receipt](Proof) for the call and the verdict.
    #[serde(with = "as_base64")]
    pub proof: Bytes,
}

/// A call that was executed, with a verdict that 2f + 1 members have signed.
#[derive(Clone, Debug)]
pub struct Receipt {
    group: [u8; 32],
    call: Call,
    verdict: Verdict,
    proof: Proof,
    directory: Arc<Directory>,
}

/// A receipt as JSON. All other fields follow from `call`, `verdict`, `proof` and `chain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReceiptFile {
    #[serde(with = "as_hex")]
    group: [u8; 32],
    #[serde(flatten)]
    readable: Readable,
    read: bool,
    time: String,
    #[serde(with = "as_hex")]
    module: [u8; 32],
    log_length: u64,
    #[serde(with = "as_hex")]
    log_hash: [u8; 32],
    call: String,
    #[serde(with = "as_base64")]
    verdict: Bytes,
    #[serde(with = "as_base64")]
    proof: Bytes,
    chain: Vec<Step>,
}

impl Receipt {
    /// Checks a verdict on a call against the configuration that the proof names.
    pub(crate) fn check(
        group: [u8; 32],
        call: Call,
        (verdict, proof): (Bytes, Proof),
        directory: Arc<Directory>,
        verifier: &mut Verifier,
    ) -> Result<Self, String> {
        let signers = directory
            .chain()
            .get(proof.configuration)
            .ok_or("nothing proves that its signers were members")?;
        verifier.verify(&proof, signers, &call.signed, &verdict).map_err(|error| error.to_string())?;
        let verdict = Verdict::from_bytes(verdict).ok_or("its verdict needs a later version of Quorate")?;
        Ok(Self { group, call, verdict, proof, directory })
    }

    /// Reads a receipt, and checks it against nothing but the group file.
    ///
    /// # Errors
    /// When the file can't be read, or any of its fields is not proven.
    pub fn read(path: &Path, group: &GroupFile) -> Result<Self, Error> {
        let unproven = |why: String| Error::Unproven(format!("invalid receipt: {why}"));
        let file: ReceiptFile = read_json(path, "a receipt of a group").map_err(|error| match error {
            Error::Invalid(why) => unproven(why),
            error => error,
        })?;
        let check = || {
            let call = Call::verify(file.call.clone().into(), group.fingerprint())
                .map_err(|error| error.to_string())?;
            let proof = Proof::from_bytes(&file.proof).map_err(|error| error.to_string())?;
            let mut directory = Directory::new(group);
            directory.merge(Listing { chain: file.chain.clone(), ..Listing::default() });
            let receipt = Self::check(
                *group.fingerprint(),
                call,
                (file.verdict.clone(), proof),
                directory.into(),
                &mut Verifier::default(),
            )?;
            match receipt.verdict.outcome {
                Outcome::NotExecuted(_) => Err("its call was not executed".to_owned()),
                _ if receipt.file() != file => Err("its fields differ from what was signed".to_owned()),
                _ => Ok(receipt),
            }
        };
        check().map_err(unproven)
    }

    /// The function's output, or why it has changed nothing.
    ///
    /// # Errors
    /// When the call has failed.
    pub fn output(&self) -> Result<&Bytes, &Failure> {
        match &self.verdict.outcome {
            Outcome::Output(output) => Ok(output),
            Outcome::Failure(failure) => Err(failure),
            Outcome::NotExecuted(_) => unreachable!("only receipts of executed calls leave this crate"),
        }
    }

    /// The call.
    #[must_use]
    pub fn call(&self) -> &Call {
        &self.call
    }

    /// All that the members have signed about it.
    #[must_use]
    pub fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// The replicas' signatures.
    #[must_use]
    pub fn proof(&self) -> &Proof {
        &self.proof
    }

    /// The fields of its file.
    #[must_use]
    pub fn file(&self) -> ReceiptFile {
        let Self { group, call, verdict, proof, directory } = self;
        ReceiptFile {
            group: *group,
            readable: Readable::of_call(call, &verdict.outcome),
            read: call.request.is_read,
            time: verdict.date(),
            module: verdict.module,
            log_length: verdict.head.length,
            log_hash: verdict.head.hash,
            call: String::from_utf8_lossy(&call.signed).into_owned(),
            verdict: verdict.to_bytes(),
            proof: proof.to_bytes().into(),
            chain: directory.steps(proof.configuration),
        }
    }

    /// The text of its file.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(&self.file())
    }
}
