//! The place that has the backups of a schedule: a folder, or a prefix in S3.

use super::{
    error::{BackupError, refused, writing},
    files::Draft,
    listing::{self, Listing},
    manifest::Manifest,
    vault::Vault,
    verify::verify,
};
use quorate_config::Config;
use std::{
    fs::Permissions,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

/// Some backups. All methods fail when they can't be read.
pub struct Repository {
    place: Place,
    every: Duration,
}

enum Place {
    Folder(PathBuf),
    S3(Box<Vault>),
}

impl Repository {
    /// The one at `backup.url`, or else in `backup.folder`.
    ///
    /// # Errors
    /// When neither is set, or the key for S3 is unusable.
    pub async fn open(config: &Config) -> Result<Self, BackupError> {
        let place = match (&config.backup.url, &config.backup.folder) {
            (Some(_), _) => Place::S3(Vault::open(config).await?.into()),
            (None, Some(folder)) => Place::Folder(folder.clone()),
            (None, None) => {
                let how = "is not set, nor is backup.folder; add --set backup.folder=DIR, or --set backup.url=s3://BUCKET/PREFIX --set backup.key=FILE";
                return Err(refused(Path::new("backup.url"), how));
            }
        };
        Ok(Self { place, every: config.backup.every })
    }

    /// Its folder or its URL.
    #[must_use]
    pub fn place(&self) -> &Path {
        match &self.place {
            Place::Folder(folder) => folder,
            Place::S3(vault) => vault.url().as_ref(),
        }
    }

    /// Its finished backups.
    pub async fn list(&self) -> Result<Listing, BackupError> {
        match &self.place {
            Place::Folder(folder) => listing::of_folder(folder),
            Place::S3(vault) => vault.list().await,
        }
    }

    /// [Finds](listing::find) a backup.
    pub async fn find(&self, wanted: &str) -> Result<(String, Manifest), BackupError> {
        listing::find(&self.list().await?, wanted, self.every)
            .map_err(|why| listing::unusable(self.place(), &why))
    }

    /// Writes a backup to an empty folder, and checks the digest of each file.
    pub async fn fetch(&self, name: &str, manifest: &Manifest, to: &Path) -> Result<(), BackupError> {
        match &self.place {
            Place::Folder(folder) => {
                let from = folder.join(name);
                match manifest.damage(&from, |_| true).first() {
                    Some(damage) => Err(refused(&from, format!("has a backup, but {damage}"))),
                    None => manifest.duplicate(&from, Draft::begin(to)?),
                }
            }
            Place::S3(vault) => vault.fetch(name, manifest, to).await,
        }
    }

    /// [Verifies](verify) a backup. One in S3 is downloaded to a temporary folder for that.
    pub async fn verify(&self, name: &str, manifest: &Manifest) -> Result<Manifest, BackupError> {
        match &self.place {
            Place::Folder(folder) => verify(&folder.join(name)).await,
            Place::S3(vault) => {
                let private = tempfile::Builder::new()
                    .prefix("quorate-backup-")
                    .permissions(Permissions::from_mode(0o700))
                    .tempdir();
                let scratch = private.map_err(writing(&std::env::temp_dir()))?;
                vault.fetch(name, manifest, scratch.path()).await?;
                verify(scratch.path()).await
            }
        }
    }
}
