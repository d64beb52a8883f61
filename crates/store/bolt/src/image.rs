use crate::error::READ_IMAGE;
use crate::{Error, ReadTx};

impl ReadTx {
    /// Returns the length of the image that [`ReadTx::read_image`] reads, in bytes.
    pub fn image_len(&self) -> u64 {
        self.snapshot.meta.high_water * self.snapshot.pager().page_size as u64
    }

    /// Reads a part of an image of this state, which is a complete db file. Both meta pages
    /// describe this state (the second one with the previous txid). The other pages are copied from
    /// the file. The content of free pages is undefined, as in bbolt's `Tx.WriteTo`.
    ///
    /// Fills `buf` from `offset` on and returns the number of bytes read, which is lower at the end
    /// of the image. Fails if a page in use does not match its checksum.
    pub fn read_image(&self, offset: u64, buf: &mut [u8]) -> Result<usize, Error> {
        let left = self.image_len().saturating_sub(offset);
        let len = buf.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let metas = self.metas();
        let in_metas = metas.get(usize::try_from(offset).unwrap_or(usize::MAX)..);
        let in_metas = in_metas.unwrap_or_default();
        let in_metas = in_metas.get(..len).unwrap_or(in_metas);
        let Some(buf) = buf.get_mut(..len) else { return Ok(0) };
        let Some((head, rest)) = buf.split_at_mut_checked(in_metas.len()) else { return Ok(0) };
        head.copy_from_slice(in_metas);
        self.read_verified(offset + in_metas.len() as u64, rest)?;
        Ok(len)
    }

    fn metas(&self) -> Vec<u8> {
        let meta = self.snapshot.meta;
        let before = crate::meta::Meta { txid: meta.txid.wrapping_sub(1), ..meta };
        let mut metas = meta.encode(0);
        metas.extend_from_slice(&before.encode(1));
        metas
    }

    /// Reads from the db file, after the meta pages. Only whole pages can be verified.
    fn read_verified(&self, offset: u64, buf: &mut [u8]) -> Result<(), Error> {
        let pager = self.snapshot.pager();
        if pager.checksums.is_none() || buf.is_empty() {
            return self.read_file(offset, buf);
        }
        let (first, skipped) = (offset / pager.page_size as u64, offset as usize % pager.page_size);
        if skipped == 0 && buf.len().is_multiple_of(pager.page_size) {
            return self.read_pages(first, buf);
        }
        let mut pages = vec![0; (skipped + buf.len()).next_multiple_of(pager.page_size)];
        self.read_pages(first, &mut pages)?;
        buf.iter_mut().zip(pages.iter().skip(skipped)).for_each(|(to, byte)| *to = *byte);
        Ok(())
    }

    /// Reads from the db file. Free pages at its end may have been truncated since this transaction
    /// began; they read as zeros.
    pub(crate) fn read_file(&self, offset: u64, buf: &mut [u8]) -> Result<(), Error> {
        let mut done = 0;
        while let Some(rest) = buf.get_mut(done..).filter(|rest| !rest.is_empty()) {
            let file = &self.snapshot.pager().file;
            let read = file.read_at(rest, offset + done as u64);
            match read.map_err(Error::io(READ_IMAGE))? {
                0 => {
                    rest.fill(0);
                    break;
                }
                read => done += read,
            }
        }
        Ok(())
    }
}
